/* batches.c - collects changes in batches, and stores those one after another. */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/client/round/op.h"

#define BATCH_KEYS_MAX 1024U
#define BATCH_BYTES_MAX ((size_t)4 << 20)
#define BATCH_KEYS_READY 256U    /* enough to be worth a journal, if nothing else is being stored */
#define MOVE_KEYS 64U            /* that a move counts as */
#define AGE_LIMIT_MIN_US 100000U /* so that changes merge while a batch is stored */
#define RETRY_US 250000U

struct kept_conflict {
    struct list link;
    struct buf key, copy_key;
    uint64_t time_us;
};

static struct transport *transport_of(const struct keycache *kc)
{
    return client_options(kc->opts.client)->transport;
}

uint64_t batches_now_us(const struct keycache *kc)
{
    return transport_now_us(transport_of(kc));
}

static struct change_batch *oldest(const struct keycache *kc)
{
    return list_empty(&kc->batches) ? NULL
                                    : container_of(kc->batches.next, struct change_batch, link);
}

static void wake(struct keycache *kc)
{
    if (!kc->woken && !kc->stopped) {
        kc->woken = true;
        kc->opts.wake(kc->opts.wake_arg);
    }
}

/* --- collecting --- */

bool batches_has_room(struct keycache *kc)
{
    const struct change_batch *b = oldest(kc);

    return b == NULL || (kc->status.err == 0 && kc->status.n_keys < KEYCACHE_UNSTORED_KEYS_MAX &&
                         kc->status.n_bytes < KEYCACHE_UNSTORED_BYTES_MAX &&
                         batches_now_us(kc) <
                             b->born_us + max_u64(2000ULL * kc->opts.delay_ms, AGE_LIMIT_MIN_US));
}

static struct change_batch *batch_add(struct keycache *kc)
{
    struct change_batch *b = calloc(1, sizeof(*b));

    if (b == NULL)
        return NULL;
    b->serial = ++kc->last_serial;
    b->born_us = batches_now_us(kc);
    list_init(&b->changes);
    list_insert(&kc->batches, &b->link);
    wake(kc);
    return b;
}

static void batch_count(struct keycache *kc, struct change_batch *b, size_t n_keys, size_t n_bytes)
{
    b->n_keys += n_keys;
    b->n_bytes += n_bytes;
    kc->status.n_keys += n_keys;
    kc->status.n_bytes += n_bytes;
}

static void change_free(struct change *c)
{
    buf_fini(&c->key);
    record_copy_fini(&c->rec);
    extents_fini(&c->extents);
    free(c);
}

/* Takes the oldest change off its node. */
static void change_detach(struct keycache *kc, struct change *c)
{
    struct change **at = &c->node->change;

    while (*at != c)
        at = &(*at)->earlier;
    *at = c->earlier;
    node_count_changes(kc, c->node, -1);
}

/* Returns the key's change in the open batch. A new one is not attached. NULL: out of memory. */
static struct change *change_for(struct keycache *kc, const struct revision *r)
{
    struct change *c = r->node->change;

    if (c != NULL && c->batch == kc->open)
        return change_reserve(c, r) == 0 ? c : NULL;
    c = malloc(sizeof(*c));
    if (c == NULL)
        return NULL;
    *c = (struct change){.node = r->node, .earlier = r->node->change, .keep = UINT64_MAX};
    if (buf_set(&c->key, r->key) == 0 && change_reserve(c, r) == 0)
        return c;
    change_free(c);
    return NULL;
}

static void revise(struct keycache *kc, struct change *c, struct revision *r)
{
    struct trie_node *n = c->node;
    struct change_batch *b = kc->open;
    size_t n_bytes = c->n_bytes;

    if (c->batch == NULL) {
        c->batch = b;
        n->change = c;
        list_insert(&b->changes, &c->link);
        node_count_changes(kc, n, 1);
        batch_count(kc, b, 1, 0);
    }
    change_merge(c, r);
    batch_count(kc, b, 0, c->n_bytes - n_bytes);
    /* A key that has come and gone within the batch is never stored. */
    if (!record_is_live(&c->rec.rec) &&
        (c->earlier != NULL ? !record_is_live(&c->earlier->rec.rec) : n->known == KNOWN_ABSENT)) {
        batch_count(kc, b, (size_t)-1, -c->n_bytes);
        list_remove(&c->link);
        change_detach(kc, c);
        change_free(c);
        trie_prune(kc, n);
    }
}

int batches_revise(struct keycache *kc, struct revision *r, unsigned n)
{
    struct change *changes[2] = {NULL, NULL};
    unsigned n_ready = 0;

    if (kc->open == NULL && (kc->open = batch_add(kc)) == NULL)
        return -ENOMEM;
    while (n_ready < n && (changes[n_ready] = change_for(kc, &r[n_ready])) != NULL)
        n_ready++;
    if (n_ready < n) {
        if (changes[0] != NULL && changes[0]->batch == NULL)
            change_free(changes[0]);
        return -ENOMEM;
    }
    for (unsigned i = n; i-- > 0;) /* new names first, which keeps their directories' nodes */
        revise(kc, changes[i], &r[i]);
    if (kc->open->n_keys >= BATCH_KEYS_MAX || kc->open->n_bytes >= BATCH_BYTES_MAX)
        kc->open = NULL;
    if (kc->storing == NULL && (kc->open == NULL || kc->open->n_keys >= BATCH_KEYS_READY))
        wake(kc);
    return 0;
}

int batches_move(struct keycache *kc, struct dir_rename *move)
{
    struct change_batch *b = batch_add(kc);

    if (b == NULL)
        return -ENOMEM;
    b->move = move;
    move->serial = b->serial;
    list_insert(&kc->moves, &move->link);
    batch_count(kc, b, MOVE_KEYS, 0);
    kc->open = NULL;
    return 0;
}

void batches_hurry(struct keycache *kc, uint64_t serial)
{
    kc->awaited_serial = max_u64(kc->awaited_serial, serial);
    kc->retry_us = 0;
    wake(kc);
}

void dir_rename_free(struct dir_rename *m)
{
    if (m == NULL)
        return;
    list_remove(&m->link);
    buf_fini(&m->from);
    buf_fini(&m->to);
    free(m);
}

static void batch_free(struct change_batch *b)
{
    for (size_t i = 0; i < b->journal.n; i++)
        mutation_fini(&b->journal.mutations[i]);
    free(b->journal.mutations);
    for (struct list *l = b->changes.next, *next; l != &b->changes; l = next) {
        next = l->next;
        change_free(container_of(l, struct change, link));
    }
    free(b);
}

/* --- outcomes --- */

static void conflict_free(struct kept_conflict *k)
{
    list_remove(&k->link);
    buf_fini(&k->key);
    buf_fini(&k->copy_key);
    free(k);
}

static void note_conflict(struct keycache *kc, struct span key, struct span copy_key)
{
    struct kept_conflict *k = calloc(1, sizeof(*k));

    log_event(LOG_LEVEL_WARN, "write-conflict", "key=%s copy=%s", log_quote(key.data, key.len),
              log_quote(copy_key.data, copy_key.len));
    if (kc->status.n_conflicts++ >= KEYCACHE_CONFLICTS_KEPT && !list_empty(&kc->conflicts))
        conflict_free(container_of(kc->conflicts.next, struct kept_conflict, link));
    if (k == NULL)
        return;
    buf_add_span(&k->key, key);
    buf_add_span(&k->copy_key, copy_key);
    k->time_us = client_time(kc->opts.client).now_us;
    list_insert(&kc->conflicts, &k->link);
}

static uint64_t *last_write_of(struct keycache *kc, struct span key)
{
    return &kc->deletions[hash_xxh3(key) % DELETIONS_KEPT];
}

/* What the change has made of the key becomes the base of the next one, even after a conflict. */
static void take_outcome(struct keycache *kc, struct change *c, const struct mutation *m)
{
    struct trie_node *n = c->node;
    bool has_result = m->outcome == MUTATION_STORED || m->outcome == MUTATION_COPIED;
    const struct record *rec = has_result ? &m->result.rec : &c->rec.rec;
    enum knowledge known = record_is_live(rec) ? KNOWN_RECORD : KNOWN_ABSENT;
    struct pinned *value = NULL;
    struct stored *s = NULL;

    if (record_is_live(rec)) {
        (void)value_join(n, c, &value);
        s = stored_new(rec, value);
        pinned_unref(value);
    }
    if (m->outcome != MUTATION_STORED || c->batch->begun <= kc->reset ||
        ballot_cmp(n->heard, rec->version) > 0 || (record_is_live(rec) && s == NULL) ||
        !record_is_cacheable(m->key, rec))
        known = KNOWN_NOTHING;
    if (has_result && !record_is_live(rec))
        *last_write_of(kc, m->key) = rec->recent[0];
    n->heard = ballot_max(n->heard, ballot_max(rec->version, m->rival.rec.version));
    change_detach(kc, c);
    node_set_stored(kc, n, known, s);
    if (known == KNOWN_NOTHING)
        node_forget(kc, n);
    node_touch(kc, n);
    trie_prune(kc, n);
    if (m->outcome == MUTATION_COPIED)
        trie_doubt(kc, buf_span(&m->copy_key), rec->version);
    if (m->outcome == MUTATION_COPIED || m->outcome == MUTATION_SKIPPED)
        note_conflict(kc, m->key, buf_span(&m->copy_key));
}

/* Unlocks. */
static void retire(struct keycache *kc, struct change_batch *b)
{
    list_remove(&b->link);
    kc->status.n_keys -= b->n_keys;
    kc->status.n_bytes -= b->n_bytes;
    kc->status.n_batches++;
    if (kc->status.err < 0)
        log_event(LOG_LEVEL_INFO, "write-behind-resumed", "keys=%zu", b->n_keys);
    kc->status.err = 0;
    kc->stored_serial = b->serial;
    trie_unlock(kc);
}

static void report(struct keycache *kc, struct span key, const struct record *rec)
{
    kc->opts.changed(kc->opts.arg, key, rec->version, record_is_live(rec) ? FEED_PUT : FEED_DELETE);
}

static void on_applied(void *ctx)
{
    struct keycache *kc = ctx;
    struct change_batch *b = kc->storing;
    const struct mutation *m = b->journal.mutations;

    pthread_mutex_lock(&kc->lock);
    for (struct list *l = b->changes.next; l != &b->changes; l = l->next)
        take_outcome(kc, container_of(l, struct change, link), m++);
    retire(kc, b);
    for (size_t i = 0; i < b->journal.n; i++) {
        m = &b->journal.mutations[i];
        if (m->outcome != MUTATION_STORED)
            report(kc, m->key, &m->rival.rec);
        if (m->outcome == MUTATION_COPIED)
            report(kc, buf_span(&m->copy_key), &m->result.rec);
    }
    calls_resume(kc, 0, NULL);
}

static void on_stored(void *arg, int err, const struct err *why)
{
    struct keycache *kc = arg;
    struct change_batch *b = kc->storing;
    bool is_applied = kc->stored_serial >= b->serial;

    kc->op = NULL;
    pthread_mutex_lock(&kc->lock);
    kc->storing = NULL;
    if (is_applied && b->journal.n > 0)
        kc->is_uncleared = err < 0;
    if (err < 0 && !is_applied && !kc->stopped) {
        if (kc->status.err != err)
            log_event(LOG_LEVEL_ERROR, "write-behind-stalled", "error=%s reason=%s%s",
                      strerrorname_np(-err), log_text(why->msg),
                      err == -EDQUOT || err == -ENOSPC
                          ? " remedy=\"free space through another mount or HTTP\""
                          : "");
        kc->status.err = err;
        kc->status.why = *why;
        kc->retry_us = batches_now_us(kc) + RETRY_US;
    }
    trie_unlock(kc);
    if (is_applied) /* the next batch, or a node, clears a journal that is left */
        batch_free(b);
    else
        calls_resume(kc, err, why);
    keycache_run(kc);
}

/* --- moves --- */

/* The directory is where the mount has put it, or else a rival has come in between. */
static void end_move(struct keycache *kc, bool has_moved)
{
    struct dir_rename *m = kc->storing->move;

    pthread_mutex_lock(&kc->lock);
    m->stored_us = batches_now_us(kc);
    if (!has_moved) {
        trie_doubt_all(kc, m->args.from);
        trie_doubt_all(kc, m->args.to);
        note_conflict(kc, m->args.from, (struct span){0});
    }
    retire(kc, kc->storing);
    if (!has_moved)
        kc->opts.diverged(kc->opts.arg);
    calls_resume(kc, 0, NULL);
    on_stored(kc, 0, NULL);
}

static void on_target_read(void *arg, struct read_result *res)
{
    struct keycache *kc = arg;
    const struct record *marker = &res->rec.rec;

    if (res->err < 0)
        on_stored(kc, res->err, &res->why);
    else
        end_move(kc, record_is_live(marker) && marker->rdev == kc->storing->move->args.number);
}

static void on_move_ended(void *arg, int err, const struct err *why)
{
    struct keycache *kc = arg;
    struct read_args target = {.key = kc->storing->move->args.to};

    if (err < 0 || (kc->op = client_read(kc->opts.client, &target, on_target_read, kc)) == NULL)
        on_stored(kc, err < 0 ? err : -ENOMEM, why);
}

/*
 * An earlier try may have moved it. Any try may leave the last step to others, and until that is
 * taken a change of the marker would be a conflict.
 */
static void on_moved(void *arg, int err, const struct err *why)
{
    struct keycache *kc = arg;
    struct dir_rename *m = kc->storing->move;

    m->awaited = (struct await_args){.key = m->args.to};
    if (err < 0 && err != -ENOENT && err != -EEXIST && err != -ENOTEMPTY && err != -ENAMETOOLONG)
        on_stored(kc, err, why);
    else if ((kc->op = client_await_move(kc->opts.client, &m->awaited, on_move_ended, kc)) == NULL)
        on_stored(kc, -ENOMEM, why);
}

/* --- storing --- */

static int describe_batch(struct keycache *kc, struct change_batch *b)
{
    static const struct record absent;
    struct mutation *m = calloc(b->n_keys, sizeof(*m));

    if (m == NULL)
        return -ENOMEM;
    b->begun = load_begin(kc);
    b->journal = (struct journal_batch){.tree = kc->opts.tree,
                                        .id = keycache_random(kc),
                                        .mutations = m,
                                        .n = b->n_keys,
                                        .follows_uncleared = kc->is_uncleared,
                                        .applied = on_applied,
                                        .ctx = kc};
    for (struct list *l = b->changes.next; l != &b->changes; l = l->next, m++) {
        const struct change *c = container_of(l, struct change, link);

        m->key = buf_span(&c->key);
        m->before = c->node->stored != NULL ? &c->node->stored->rec.rec : &absent;
        m->last_write = *last_write_of(kc, m->key);
        m->after = &c->rec.rec;
        m->patch = (struct patch){c->keep, c->rec.rec.size, c->extents.at, c->extents.n};
        client_saw(kc->opts.client, c->rec.rec.version);
    }
    return 0;
}

static uint64_t due_us(const struct keycache *kc, const struct change_batch *b)
{
    bool is_ready =
        b != kc->open || b->n_keys >= BATCH_KEYS_READY || kc->awaited_serial >= b->serial;

    return is_ready ? kc->retry_us : b->born_us + 1000ULL * kc->opts.delay_ms;
}

/* Seals the oldest batch and returns it, if it is due. */
static struct change_batch *take_due(struct keycache *kc)
{
    struct transport *t = transport_of(kc);
    struct change_batch *b = oldest(kc);

    kc->woken = false;
    if (b == NULL || kc->storing != NULL || kc->stopped)
        return NULL;
    if (due_us(kc, b) > batches_now_us(kc)) {
        t->ops->timer_set(t, &kc->timer, due_us(kc, b));
        return NULL;
    }
    if (b == kc->open)
        kc->open = NULL;
    return kc->storing = b;
}

void keycache_run(struct keycache *kc)
{
    static const struct err no_memory = {"no memory"};
    struct change_batch *b;
    int err = 0;

    pthread_mutex_lock(&kc->lock);
    b = take_due(kc);
    if (b != NULL && b->move == NULL && b->n_keys > 0 && b->journal.mutations == NULL)
        err = describe_batch(kc, b);
    trie_unlock(kc);
    if (b == NULL)
        return;
    if (b->n_keys == 0) {
        on_applied(kc);
        on_stored(kc, 0, NULL);
        return;
    }
    if (b->move != NULL)
        kc->op = client_move(kc->opts.client, &b->move->args, on_moved, kc);
    else if (err == 0)
        kc->op = journal_store(kc->opts.client, &b->journal, on_stored, kc);
    if (kc->op == NULL)
        on_stored(kc, -ENOMEM, &no_memory);
}

static void on_timer(struct timer *t)
{
    keycache_run(container_of(t, struct keycache, timer));
}

void keycache_stop(struct keycache *kc)
{
    pthread_mutex_lock(&kc->lock);
    kc->stopped = true;
    pthread_mutex_unlock(&kc->lock);
    if (kc->opts.write_behind)
        transport_of(kc)->ops->timer_clear(transport_of(kc), &kc->timer);
    op_end_now(kc->op);
}

struct keycache_status keycache_status(struct keycache *kc, conflict_fn *visit, void *arg)
{
    struct keycache_status status;

    pthread_mutex_lock(&kc->lock);
    status = kc->status;
    status.clean_bytes = kc->full_bytes + kc->bare_bytes;
    status.age_us = status.n_keys > 0 ? batches_now_us(kc) - oldest(kc)->born_us : 0;
    for (struct list *l = kc->conflicts.next; visit != NULL && l != &kc->conflicts; l = l->next) {
        const struct kept_conflict *k = container_of(l, struct kept_conflict, link);

        visit(arg, &(struct conflict){buf_span(&k->key), buf_span(&k->copy_key), k->time_us});
    }
    pthread_mutex_unlock(&kc->lock);
    return status;
}

void batches_init(struct keycache *kc)
{
    list_init(&kc->batches);
    list_init(&kc->moves);
    list_init(&kc->conflicts);
    kc->timer.fire = on_timer;
}

void batches_fini(struct keycache *kc)
{
    for (struct change_batch *b; (b = oldest(kc)) != NULL;) {
        for (struct list *l = b->changes.next; l != &b->changes; l = l->next)
            change_detach(kc, container_of(l, struct change, link));
        list_remove(&b->link);
        batch_free(b);
    }
    while (!list_empty(&kc->moves))
        dir_rename_free(container_of(kc->moves.next, struct dir_rename, link));
    while (!list_empty(&kc->conflicts))
        conflict_free(container_of(kc->conflicts.next, struct kept_conflict, link));
}
