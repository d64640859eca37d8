/*
 * load.c - takes in what the cluster says, by the rules of feed.h.
 *
 * A load holds the nodes that it is about, so that they note what changes meanwhile. Its result is
 * kept for each node that nothing has touched since it began. A node with changes keeps its base.
 *
 * With write-behind, changes rest on what is cached, and another client's unfinished write on a
 * single replica could succeed as well. So only what the thorough client has loaded is kept.
 */
#include "common/keycache/impl.h"

#include <stdlib.h>
#include <sys/stat.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"
#include "common/client/round/job.h"

#define AHEAD_MAX 64U
#define MISSES_BEFORE_LISTING 4U /* lookups in a directory, after which it is listed */

struct load {
    struct keycache *kc;
    struct client *client;
    uint64_t begun; /* 0: its result is not kept */
    struct trie_node *node,
        *dir; /* of the key, and of the prefix that is peeked or listed; or NULL */
    struct buf key;
    bool is_first_page;
    bool may_skip_peek;  /* see read_args.via */
    uint64_t start_hash; /* of a listing's start_after */
    union {
        read_done_fn *read;
        list_done_fn *list;
    } done;
    void *arg;
};

uint64_t load_begin(struct keycache *kc)
{
    return kc->live ? ++kc->clock : 0;
}

static struct trie_node *hold(struct keycache *kc, struct span key)
{
    struct trie_node *n = trie_make(kc, key);

    if (n != NULL)
        n->n_loads++;
    return n;
}

static void release(struct keycache *kc, struct trie_node *n)
{
    if (n != NULL) {
        assert(n->n_loads > 0);
        n->n_loads--;
        trie_prune(kc, n);
    }
}

/* Outside the delegations only listings are used again, and so worth the further messages. */
static void choose_client(struct load *l, struct span key, bool of_key, bool of_dir)
{
    struct keycache *kc = l->kc;

    if (!kc->opts.defers_changes)
        return;
    if (of_key ? delegations_cover(kc, key, FOR_READING) != 0
               : of_dir && (client_options(l->client)->stance != STANCE_PASSIVE ||
                            delegations_cover(kc, key, FOR_READING) != 0))
        l->client = kc->opts.loader;
    else
        l->begun = 0;
}

static struct load *load_new(struct keycache *kc, struct client *c, struct span key, bool of_key,
                             bool of_dir)
{
    struct load *l = calloc(1, sizeof(*l));

    if (l == NULL)
        return NULL;
    buf_add_span(&l->key, key);
    if (of_key && of_dir)
        buf_u8(&l->key, '/');
    l->kc = kc;
    l->client = c;
    pthread_mutex_lock(&kc->lock);
    /* Another thread may have moved the directory since the caller checked. */
    if (moves_in_the_way(kc, key) == 0 && !calls_are_moving(kc, key, !of_key))
        l->begun = load_begin(kc);
    choose_client(l, key, of_key, of_dir);
    if (l->key.err == 0 && keycache_covers(kc, key)) {
        l->node = of_key ? hold(kc, key) : NULL;
        l->dir = of_dir ? hold(kc, buf_span(&l->key)) : NULL;
    }
    trie_unlock(kc);
    return l;
}

/* Unlocks. */
static void load_release(struct load *l)
{
    release(l->kc, l->node);
    release(l->kc, l->dir);
    trie_unlock(l->kc);
}

static void load_free(struct load *l)
{
    buf_fini(&l->key);
    free(l);
}

static struct op *load_started(struct load *l, struct op *op)
{
    if (op == NULL) {
        pthread_mutex_lock(&l->kc->lock);
        load_release(l);
        load_free(l);
    }
    return op;
}

static bool is_untouched(const struct load *l, const struct trie_node *n)
{
    return n->touched < l->begun;
}

/* --- records --- */

/* A reference could keep a much larger buffer. Without memory, the value is not kept. */
static struct pinned *copy_of(struct value bytes, uint64_t size)
{
    struct value copy = {0};
    struct pinned *p = NULL;

    if (size > 0 && bytes.len == size && size <= CACHED_VALUE_MAX &&
        value_copy(value_span(bytes), &copy) == 0)
        p = pinned_of_value(copy);
    value_fini(&copy);
    return p;
}

static void take_record(struct keycache *kc, struct trie_node *n, const struct record *rec,
                        struct value bytes)
{
    bool has_same = n->stored != NULL && record_same_value(&n->stored->rec.rec, rec);
    struct pinned *value = has_same && n->stored->value != NULL ? pinned_ref(n->stored->value)
                                                                : copy_of(bytes, rec->size);
    struct stored *s = record_is_live(rec) ? stored_new(rec, value) : NULL;

    assert(n->change == NULL); /* the journal borrows the base of a change */
    pinned_unref(value);
    n->heard = rec->version;
    if (record_is_live(rec))
        node_set_stored(kc, n, s != NULL ? KNOWN_RECORD : KNOWN_NOTHING, s);
    else
        node_set_stored(kc, n, KNOWN_ABSENT, NULL);
}

/* The same value is as good under changes, whatever else is known of the key. */
static void take_base_value(struct keycache *kc, struct trie_node *n, const struct read_result *res)
{
    struct stored *s = n->stored;

    if (s != NULL && s->value == NULL && record_same_value(&s->rec.rec, &res->rec.rec)) {
        s->value = copy_of(res->value, s->rec.rec.size);
        kc->full_bytes += pinned_size(s->value);
    }
}

/* Listings may go on showing a key whose record is not kept, such as a file with links. */
static bool confirms_entry(const struct trie_node *n, const struct record *rec)
{
    if (!record_is_live(rec))
        return n->known == KNOWN_ABSENT;
    if (n->known == KNOWN_RECORD)
        return ballot_cmp(rec->version, n->stored->rec.rec.version) == 0;
    return n->known == KNOWN_ENTRY && ballot_cmp(rec->version, n->entry->version) == 0;
}

static void take_read(const struct load *l, const struct read_result *res, bool is_vouched)
{
    struct trie_node *n = l->node;
    const struct record *rec = &res->rec.rec;
    bool is_own = res->home.len == 0 && res->moved_to.len == 0;
    struct span key = span_of(l->key.data, l->key.len - (l->dir != NULL));

    if (n->change != NULL)
        take_base_value(l->kc, n, res);
    else if (!is_untouched(l, n) && ballot_cmp(rec->version, n->heard) < 0)
        return;
    else if (is_vouched && is_own && record_is_cacheable(key, rec))
        take_record(l->kc, n, rec, res->value);
    else if (!is_own || !confirms_entry(n, rec))
        node_forget(l->kc, n);
}

/* Under a delegation, a write has outbid every unfinished one. */
static bool was_held_since(struct keycache *kc, struct span key, uint64_t begun)
{
    uint64_t held = delegations_cover(kc, key, FOR_READING);

    return held != 0 && held < begun;
}

void load_written(struct keycache *kc, struct span key, const struct write_result *res,
                  uint64_t begun)
{
    const struct record *rec = &res->rec.rec;
    struct trie_node *n = keycache_covers(kc, key) ? trie_make(kc, key) : NULL;
    struct value bytes = {0};

    if (res->err < 0 || res->rec_is != WRITE_AS_DRAFTED || res->home.len > 0 ||
        res->moved_to.len > 0 || begun <= kc->reset || !record_is_cacheable(key, rec) ||
        n == NULL || n->change != NULL || ballot_cmp(rec->version, n->heard) < 0 ||
        (kc->opts.defers_changes && !was_held_since(kc, key, begun))) {
        trie_doubt(kc, key, BALLOT_NONE);
        if (res->moved_to.len > 0)
            trie_doubt(kc, buf_span(&res->moved_to), BALLOT_NONE);
        if (res->home.len > 0)
            trie_doubt(kc, buf_span(&res->home), BALLOT_NONE);
        return;
    }
    (void)pinned_bytes(res->pinned, &bytes);
    take_record(kc, n, rec, bytes);
    node_touch(kc, n);
    n->is_own = true;
}

/* --- moves --- */

struct direct_move load_begin_move(struct keycache *kc, const struct move_args *args)
{
    struct direct_move m = {0};

    if (args->successor != SUCCESSOR_NONE || delegations_cover(kc, args->from, FOR_CHANGING) == 0 ||
        delegations_cover(kc, args->to, FOR_CHANGING) == 0)
        return m;
    m.from = hold(kc, args->from);
    m.to = hold(kc, args->to);
    kc->reset = ++kc->clock; /* a load under way may see a part of the move */
    m.begun = load_begin(kc);
    return m;
}

void load_moved(struct keycache *kc, const struct move_args *args, struct direct_move m, int err)
{
    const struct span markers[] = {args->from, args->to};
    bool is_known = err == 0 && m.from != NULL && m.to != NULL && m.begun > kc->reset &&
                    m.from->touched < m.begun && m.to->touched < m.begun &&
                    was_held_since(kc, args->from, m.begun) &&
                    was_held_since(kc, args->to, m.begun);

    if (is_known)
        trie_move(kc, m.from, m.to);
    release(kc, m.from);
    release(kc, m.to);
    for (unsigned i = 0; i < 2; i++) {
        if (is_known) /* the move may have left its last step to others */
            trie_doubt(kc, markers[i], BALLOT_NONE);
        else
            trie_doubt_all(kc, markers[i]);
        /* A file may have had either name. */
        trie_doubt(kc, span_of(markers[i].data, markers[i].len - 1), BALLOT_NONE);
    }
}

/* --- entries --- */

/* Without a report, an alias changes with its home, and a soft-deleted marker with its entries. */
static bool entry_is_cacheable(const struct entry *e)
{
    return e->home.len == 0 && !(e->flags & ~RECORD_TREE) && !key_is_soft_deleted(e->key, e->mode);
}

/* e: the first live key at or below the node's, which is `key`; NULL: there is none. */
static void take_entry(const struct load *l, struct trie_node *n, size_t key_len,
                       const struct entry *e)
{
    struct entry *copy;

    if (!is_untouched(l, n) || n->change != NULL)
        return;
    if (e == NULL || e->key.len > key_len) {
        node_set_absent(l->kc, n);
        return;
    }
    if (n->known == KNOWN_RECORD && ballot_cmp(e->version, n->stored->rec.rec.version) == 0)
        return;
    copy = entry_is_cacheable(e) ? malloc(sizeof(*copy)) : NULL;
    if (copy == NULL) {
        node_forget(l->kc, n);
        return;
    }
    *copy = *e;
    copy->key = copy->home = copy->integrity = (struct span){0};
    copy->prefix_len = 0;
    n->heard = e->version;
    node_set_entry(l->kc, n, copy);
}

/* A directory without a marker shows for as long as the key that the listing has found in it. */
static void take_witness(const struct load *l, const struct trie_node *dir, const struct entry *e)
{
    struct trie_node *n = is_untouched(l, dir) ? trie_make(l->kc, e->key) : NULL;

    if (n == NULL)
        return;
    take_entry(l, n, e->key.len, e);
    /* The directory has the time of its first key, so that one must be found first. */
    for (const struct trie_node *at = n; at != dir; at = at->parent)
        (void)trie_sort(at->parent);
    trie_prune(l->kc, n);
}

/* Children that a whole listing, begun at that time, has not shown are absent. */
static void complete_dir(struct keycache *kc, struct trie_node *dir, uint64_t begun)
{
    for (struct list *at = dir->children.next; at != &dir->children; at = at->next) {
        struct trie_node *n = container_of(at, struct trie_node, sibling);

        if (n->listed < begun && n->touched < begun && n->n_changes == 0)
            trie_clear(kc, n, KNOWN_ABSENT);
    }
    dir->complete = true;
}

/* Returns the node that an entry of the listing stands for, and its key's length. */
static struct trie_node *node_of_entry(const struct load *l, const struct entry *e, size_t *key_len)
{
    *key_len = e->prefix_len > 0 ? e->prefix_len : e->key.len;
    if (*key_len == l->key.len)
        return l->dir;
    return trie_make_child(l->kc, l->dir, span_of(e->key.data + l->key.len, *key_len - l->key.len));
}

/* No load holds the directory between two pages, so any change there spoils the sequence. */
static bool continues_listing(const struct load *l)
{
    const struct paging *p = &l->dir->paging;

    return p->next_hash == l->start_hash && p->begun < l->begun && p->begun > l->kc->reset &&
           p->begun > l->dir->touched;
}

static void take_page(const struct load *l, const struct list_result *page)
{
    struct cursor c = cursor_of(buf_span(&page->entries));
    struct paging *paging = &l->dir->paging;
    bool has_marker = false;
    struct entry e;
    size_t key_len;

    /* Overlapping listings of a huge directory keep its names from being evicted. */
    if (!l->is_first_page && l->kc->bare_bytes > l->kc->opts.clean_bytes_max / 2)
        return;
    while (entry_next(&c, &e) > 0) {
        struct trie_node *n = node_of_entry(l, &e, &key_len);

        if (n == NULL)
            return;
        if (n == l->dir)
            has_marker = true;
        else
            n->listed = max_u64(n->listed, l->begun);
        take_entry(l, n, key_len, &e);
        if (e.key.len > key_len)
            take_witness(l, n, &e);
    }
    if (l->is_first_page && !has_marker && (page->n > 0 || !page->more))
        take_entry(l, l->dir, l->key.len, NULL);
    if (l->is_first_page)
        paging->begun = l->begun;
    else if (!continues_listing(l))
        return;
    paging->next_hash = hash_xxh3(buf_span(&page->next));
    if (!page->more) {
        complete_dir(l->kc, l->dir, paging->begun);
        paging->begun = 0;
    }
}

/* For a live key of a result that is not cached: its report may still be on the way. */
static void doubt_absence(const struct load *l, const struct entry *e)
{
    enum knowledge known;
    const struct trie_node *n = trie_find(l->kc, e->key, &known);

    if (known == KNOWN_ABSENT && (n == NULL || n->change == NULL) && l->begun > l->kc->reset)
        trie_doubt(l->kc, e->key, e->version);
}

static void doubt_absences(const struct load *l, const struct list_result *page)
{
    struct cursor c = cursor_of(buf_span(&page->entries));
    struct entry e;

    while (entry_next(&c, &e) > 0)
        doubt_absence(l, &e);
}

/* --- loads --- */

static void on_read(void *arg, struct read_result *res)
{
    struct load *l = arg;
    bool is_vouched;

    pthread_mutex_lock(&l->kc->lock);
    is_vouched = res->err == 0 && res->followed && !res->lone && l->begun > l->kc->reset;
    if (l->node != NULL && res->err == 0)
        take_read(l, res, is_vouched);
    if (l->dir != NULL && is_vouched && res->has_child)
        take_entry(l, l->dir, l->key.len, &res->child);
    else if (l->dir != NULL && is_vouched && !l->may_skip_peek)
        take_page(l, &(struct list_result){0});
    if (l->dir != NULL && res->err == 0 && res->has_child)
        doubt_absence(l, &res->child);
    load_release(l);
    l->done.read(l->arg, res);
    load_free(l);
}

struct op *load_key(struct keycache *kc, struct client *c, const struct read_args *args,
                    read_done_fn *done, void *arg)
{
    struct load *l = load_new(kc, c, args->key, ballot_is_none(args->pin), args->peek);

    if (l == NULL)
        return NULL;
    l->is_first_page = true;
    l->may_skip_peek = args->via.id != 0;
    l->done.read = done;
    l->arg = arg;
    return load_started(l, client_read(l->client, args, on_read, l));
}

static void on_listed(void *arg, struct list_result *page)
{
    struct load *l = arg;

    pthread_mutex_lock(&l->kc->lock);
    if (l->dir != NULL && page->err == 0 && page->followed && l->begun > l->kc->reset)
        take_page(l, page);
    else if (page->err == 0)
        doubt_absences(l, page);
    load_release(l);
    l->done.list(l->arg, page);
    load_free(l);
}

struct op *load_listing(struct keycache *kc, struct client *c, const struct list_args *args,
                        list_done_fn *done, void *arg)
{
    bool is_of_dir = args->delimiter && (args->prefix.len == 0 || key_is_marker(args->prefix));
    struct load *l = load_new(kc, c, args->prefix, false, is_of_dir);

    if (l == NULL)
        return NULL;
    l->is_first_page = args->start_after.len == 0;
    l->start_hash = hash_xxh3(args->start_after);
    l->done.list = done;
    l->arg = arg;
    return load_started(l, client_list(l->client, args, on_listed, l));
}

/* --- ahead --- */

struct ahead {
    struct job job;
    struct window window;
    struct buf keys; /* the directory's prefix, then the keys to read; each by buf_bytes16() */
};

static void ahead_step(struct job *job)
{
    if (job->window->n == 0)
        job_finish(job, 0);
}

static void ahead_finish(struct job *job, int err)
{
    (void)err;
    buf_fini(&((struct ahead *)job)->keys);
}

static void on_read_ahead(void *slot, struct read_result *res)
{
    (void)res;
    job_slot_ended(slot);
}

static void on_listed_ahead(void *slot, struct list_result *page)
{
    (void)page;
    job_slot_ended(slot);
}

static bool is_small_file(const struct trie_node *n)
{
    return n->known == KNOWN_ENTRY && n->n_loads == 0 && !node_is_dir(n) && n->entry->group == 0 &&
           n->entry->size <= INLINE_VALUE_MAX;
}

/* Who has missed some listed files is likely to want the next ones, as grep -r and rm -r do. */
static void choose_files(struct trie_node *missed, struct span prefix, struct buf *keys)
{
    struct trie_node *dir = missed->parent;
    uint64_t n_left = min_u64(4U << 2 * min_u64(dir->n_misses++, 2), AHEAD_MAX);

    for (struct list *l = missed->sibling.next; l != &dir->children && n_left > 0; l = l->next) {
        const struct trie_node *n = container_of(l, struct trie_node, sibling);

        n_left--;
        if (!is_small_file(n))
            continue;
        buf_u16(keys, (uint16_t)(prefix.len + n->name_len));
        buf_add_span(keys, prefix);
        buf_add_span(keys, node_name(n));
    }
}

/* Fills in the keys. True: the directory is to be listed instead. */
static bool plan_ahead(struct keycache *kc, const struct read_args *args, struct buf *keys)
{
    const uint8_t *slash = memrchr(args->key.data, '/', args->key.len);
    struct span prefix = {args->key.data, slash != NULL ? (size_t)(slash + 1 - args->key.data) : 0};
    enum knowledge known;
    struct trie_node *n = trie_find(kc, args->key, &known), *dir;

    if (!kc->live || key_is_marker(args->key) || !keycache_covers(kc, prefix) ||
        moves_in_the_way(kc, prefix) != 0 ||
        (kc->opts.defers_changes && delegations_cover(kc, prefix, FOR_READING) == 0))
        return false;
    buf_bytes16(keys, prefix);
    if (n != NULL && known == KNOWN_ENTRY && args->want_value && !args->peek)
        choose_files(n, prefix, keys);
    dir = args->peek && kc->opts.defers_changes ? trie_find(kc, prefix, &known) : NULL;
    return dir != NULL && !dir->complete && ++dir->n_misses == MISSES_BEFORE_LISTING;
}

/* The reads begin before the caller's own, so that they share its requests. */
void load_ahead(struct keycache *kc, struct client *c, const struct read_args *args)
{
    static const struct job_type type = {sizeof(struct ahead), OP_OF_KEY, ahead_step, ahead_finish};
    struct list_args listing = {.delimiter = true, .may_pause = true, .limit = LIST_LIMIT_DEFAULT};
    struct read_args read = {.want_value = true, .length = INLINE_VALUE_MAX};
    struct buf keys = {0};
    struct ahead *a = NULL;
    struct cursor left;
    bool lists;

    pthread_mutex_lock(&kc->lock);
    lists = plan_ahead(kc, args, &keys);
    trie_unlock(kc);
    left = cursor_of(buf_span(&keys));
    listing.prefix = cursor_bytes16(&left);
    if (keys.err == 0 && !c->stopped && (lists || cursor_left(&left) > 0))
        a = job_new_untimed(&type, c, (struct span){0}, NULL, NULL);
    if (a == NULL) {
        buf_fini(&keys);
        return;
    }
    a->keys = keys;
    a->job.window = &a->window;
    window_init(&a->window, a, AHEAD_MAX, 0);
    job_in_background(&a->job);
    while (lists || cursor_left(&left) > 0) {
        struct window_slot *slot = window_enter(&a->window, NULL, 0);

        read.key = lists ? read.key : cursor_bytes16(&left);
        (void)window_begun(slot, lists ? load_listing(kc, c, &listing, on_listed_ahead, slot)
                                       : load_key(kc, c, &read, on_read_ahead, slot));
        lists = false;
    }
}
