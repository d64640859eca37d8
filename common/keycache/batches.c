/* batches.c - collects changes in batches, and bounds how much is unstored. */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/base/minmax.h"

#define BATCH_KEYS_MAX 1024U
#define BATCH_BYTES_MAX ((size_t)4 << 20) /* in memory */
#define MOVE_KEYS 64U                     /* that a move counts as at least */
#define RATE_FIRST ((size_t)1 << 20)      /* bytes per second, until a batch has shown better */
#define RATE_MIN ((size_t)64 << 10)
#define AGE_LIMIT_MIN_US 100000U /* so that changes merge while a batch is stored */

struct change_batch *batches_oldest(const struct keycache *kc)
{
    return list_empty(&kc->batches) ? NULL
                                    : container_of(kc->batches.next, struct change_batch, link);
}

/* --- collecting --- */

/* A recall waits for all that is unstored, so memory holds about a second's work for the link. */
bool batches_has_room(struct keycache *kc)
{
    const struct change_batch *b = batches_oldest(kc);

    return b == NULL ||
           (kc->status.err == 0 && kc->status.n_keys < KEYCACHE_UNSTORED_KEYS_MAX &&
            kc->status.memory_bytes < kc->bytes_per_second && !is_resynchronizing(kc) &&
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
    batches_wake(kc);
    return b;
}

/* A part of the batch has grown or shrunk. */
static void recount(struct keycache *kc, struct change_batch *b, struct volume was,
                    struct volume is)
{
    assert(was.n_keys <= b->volume.n_keys && was.n_bytes <= b->volume.n_bytes);
    b->volume.n_keys += is.n_keys - was.n_keys;
    b->volume.n_bytes += is.n_bytes - was.n_bytes;
    b->volume.memory_bytes += is.memory_bytes - was.memory_bytes;
    kc->status.n_keys += (uint64_t)is.n_keys - was.n_keys;
    kc->status.n_bytes += (uint64_t)is.n_bytes - was.n_bytes;
    kc->status.memory_bytes += (uint64_t)is.memory_bytes - was.memory_bytes;
    assert(kc->status.n_bytes <= KEYCACHE_UNSTORED_BYTES_MAX);
}

static void change_free(struct change *c)
{
    buf_fini(&c->key);
    record_copy_fini(&c->rec);
    extents_fini(&c->extents);
    buf_fini(&c->copy_key);
    buf_fini(&c->shown_key);
    free(c);
}

void change_detach(struct keycache *kc, struct change *c)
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

/*
 * A batch stores only each key's net change. So a removal begins a new one if the trash would
 * otherwise miss what it destroys, unless that is a file of this batch alone, or the removal only
 * repeats the key's last.
 */
static bool needs_new_batch(const struct keycache *kc, const struct revision *r)
{
    const struct change *c = r->node->change;

    if (r->removal.kind == REMOVAL_NONE || c == NULL || c->batch != kc->open)
        return false;
    if (c->removal.kind != REMOVAL_NONE)
        return r->removal.kind != c->removal.kind ||
               !remover_is_same(&r->removal.who, &c->removal.who);
    /* A rename destroys nothing, and a directory is revised whenever an entry comes or goes. */
    return !c->is_new_file && r->removal.kind != REMOVAL_RENAMED && !key_is_marker(r->key) &&
           !record_is_alias(&c->rec.rec);
}

static bool has_new_file(const struct keycache *kc, const struct revision *r)
{
    const struct change *c = r->origin != NULL ? r->origin->change : NULL;

    return r->origin == NULL || (c != NULL && c->batch == kc->open && c->is_new_file);
}

static void note_removal(struct change *c, const struct revision *r)
{
    if (r->removal.kind != REMOVAL_NONE && c->removal.kind != REMOVAL_NONE)
        c->removal.repeated = max_u64(r->removal.stamp, c->removal.stamp + 2);
    else if (r->removal.kind != REMOVAL_NONE && !c->is_new_file)
        c->removal = r->removal;
    c->is_new_file = r->is_new_file;
}

static void revise(struct keycache *kc, struct change *c, struct revision *r)
{
    struct trie_node *n = c->node;
    struct change_batch *b = kc->open;
    struct volume was = c->volume;

    assert(b != kc->storing && (c->earlier == NULL || c->earlier->batch->serial < b->serial));
    if (c->batch == NULL) {
        c->batch = b;
        n->change = c;
        list_insert(&b->changes, &c->link);
        node_count_changes(kc, n, 1);
    }
    note_removal(c, r);
    change_merge(c, r);
    recount(kc, b, was, c->volume);
    /* A key that has come and gone within the batch is never stored. */
    if (!record_is_live(&c->rec.rec) &&
        (c->earlier != NULL ? !record_is_live(&c->earlier->rec.rec) : n->known == KNOWN_ABSENT)) {
        recount(kc, b, c->volume, (struct volume){0});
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
    size_t n_bytes = 0;

    assert((n == 1 || n == 2) && !is_resynchronizing(kc));
    for (unsigned i = 0; i < n; i++)
        n_bytes += revision_volume(&r[i]).n_bytes;
    if (kc->status.n_bytes + n_bytes > KEYCACHE_UNSTORED_BYTES_MAX)
        return n_bytes > KEYCACHE_UNSTORED_BYTES_MAX ? -E2BIG : -ENOBUFS;
    if (needs_new_batch(kc, &r[0]) || needs_new_batch(kc, &r[n - 1]))
        kc->open = NULL;
    for (unsigned i = 0; i < n; i++)
        r[i].is_new_file = has_new_file(kc, &r[i]);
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
    if (kc->open->volume.n_keys >= BATCH_KEYS_MAX ||
        kc->open->volume.memory_bytes >= BATCH_BYTES_MAX)
        kc->open = NULL;
    if (kc->storing == NULL && (kc->open == NULL || kc->open->volume.n_keys >= BATCH_KEYS_READY))
        batches_wake(kc);
    return 0;
}

int batches_move(struct keycache *kc, struct dir_rename *move, size_t n_keys)
{
    struct change_batch *b = batch_add(kc);

    if (b == NULL)
        return -ENOMEM;
    b->move = move;
    move->serial = b->serial;
    list_insert(&kc->moves, &move->link);
    recount(kc, b, (struct volume){0}, (struct volume){.n_keys = max_u64(n_keys, MOVE_KEYS)});
    kc->open = NULL;
    return 0;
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

void change_batch_free(struct change_batch *b)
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

/* The time of a quick batch is mostly latency, and so can only show that the link is faster. */
static void note_rate(struct keycache *kc, const struct change_batch *b)
{
    uint64_t took_us = max_u64(batches_now_us(kc) - b->begun_us, 1);
    uint64_t rate = b->volume.memory_bytes * UINT64_C(1000000) / took_us;

    if (b->volume.memory_bytes >= RATE_MIN && (took_us > 1000000 || rate > kc->bytes_per_second))
        kc->bytes_per_second = min_u64(max_u64(rate, RATE_MIN), KEYCACHE_UNSTORED_BYTES_MAX);
}

void batches_retire(struct keycache *kc, struct change_batch *b)
{
    assert(b == batches_oldest(kc) && b != kc->open && b->serial == kc->stored_serial + 1);
    note_rate(kc, b);
    list_remove(&b->link);
    recount(kc, b, b->volume, (struct volume){0});
    kc->stored_serial = b->serial;
    kc->status.n_batches++;
    if (b->serial == kc->acknowledged_serial)
        kc->opts.unstored(kc->opts.files_arg, false);
    if (!is_resynchronizing(kc))
        id_map_fini(&kc->numbers);
    if (list_empty(&kc->batches))
        assert(kc->status.n_keys == 0 && kc->status.n_bytes == 0 && kc->root.n_changes == 0);
}

void keycache_acknowledge(struct keycache *kc)
{
    pthread_mutex_lock(&kc->lock);
    if (!list_empty(&kc->batches)) {
        if (kc->acknowledged_serial <= kc->stored_serial)
            kc->opts.unstored(kc->opts.files_arg, true);
        kc->acknowledged_serial = container_of(kc->batches.prev, struct change_batch, link)->serial;
    }
    pthread_mutex_unlock(&kc->lock);
}

/* --- status --- */

void keycache_each_unstored(struct keycache *kc, void (*visit)(void *arg, struct span key),
                            void *arg)
{
    pthread_mutex_lock(&kc->lock);
    for (struct list *at = kc->batches.next; at != &kc->batches; at = at->next) {
        const struct change_batch *b = container_of(at, struct change_batch, link);

        if (b->move != NULL)
            visit(arg, b->move->args.to);
        for (struct list *l = b->changes.next; l != &b->changes; l = l->next)
            visit(arg, buf_span(&container_of(l, struct change, link)->key));
    }
    pthread_mutex_unlock(&kc->lock);
}

struct keycache_status keycache_status(struct keycache *kc, conflict_fn *visit, void *arg)
{
    struct keycache_status status;

    pthread_mutex_lock(&kc->lock);
    status = kc->status;
    status.clean_bytes = kc->full_bytes + kc->bare_bytes;
    status.age_us = status.n_keys > 0 ? batches_now_us(kc) - batches_oldest(kc)->born_us : 0;
    if (visit != NULL)
        conflicts_each(kc, visit, arg);
    pthread_mutex_unlock(&kc->lock);
    return status;
}

void batches_init(struct keycache *kc)
{
    list_init(&kc->batches);
    list_init(&kc->moves);
    list_init(&kc->conflicts);
    kc->bytes_per_second = RATE_FIRST;
}

void batches_fini(struct keycache *kc)
{
    for (struct change_batch *b; (b = batches_oldest(kc)) != NULL;) {
        for (struct list *l = b->changes.next; l != &b->changes; l = l->next)
            change_detach(kc, container_of(l, struct change, link));
        list_remove(&b->link);
        change_batch_free(b);
    }
    while (!list_empty(&kc->moves))
        dir_rename_free(container_of(kc->moves.next, struct dir_rename, link));
    conflicts_fini(kc);
    id_map_fini(&kc->numbers);
}
