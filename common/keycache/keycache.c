/* keycache.c - the life of the cache, the reports of the feed, and calls that memory answers. */
#include "common/keycache/impl.h"

#include <stdlib.h>

#include "common/base/hash.h"
#include "common/client/round/op.h"

int keycache_new(const struct keycache_opts *opts, struct keycache **out)
{
    struct keycache *kc = calloc(1, sizeof(*kc));

    if (kc == NULL)
        return -ENOMEM;
    kc->opts = *opts;
    pthread_mutex_init(&kc->lock, NULL);
    list_init(&kc->waiting);
    list_init(&kc->bypassing);
    trie_init(kc);
    batches_init(kc);
    delegations_init(kc);
    *out = kc;
    return 0;
}

void keycache_free(struct keycache *kc)
{
    if (kc == NULL)
        return;
    assert(list_empty(&kc->waiting) && list_empty(&kc->bypassing));
    delegations_fini(kc);
    batches_fini(kc);
    trie_fini(kc);
    pthread_mutex_destroy(&kc->lock);
    free(kc);
}

uint64_t keycache_random(struct keycache *kc)
{
    return hash_fmix64(~client_options(kc->opts.client)->seed + ++kc->n_revisions) | 1;
}

/* The successor of an exclusive mount must find its journal without knowing its id. */
uint64_t keycache_writer(const struct keycache *kc)
{
    const struct client_opts *opts = client_options(kc->opts.client);

    return opts->fence != NULL ? 0 : opts->holder;
}

bool keycache_has_changes(struct keycache *kc, struct span key, bool or_below)
{
    enum knowledge known;
    const struct trie_node *n = trie_find(kc, key, &known);

    return n != NULL && (or_below ? n->n_changes > 0 : n->change != NULL);
}

bool keycache_covers(const struct keycache *kc, struct span key)
{
    return !key_is_internal(key) && span_has_prefix(key, kc->opts.tree);
}

void keycache_refuse_changes(struct keycache *kc, int err, const char *why)
{
    pthread_mutex_lock(&kc->lock);
    if (!kc->is_abandoned)
        kc->refusal = err_set(&kc->refusal_why, err, "%s", err < 0 ? why : "");
    pthread_mutex_unlock(&kc->lock);
}

void keycache_abandon(struct keycache *kc)
{
    pthread_mutex_lock(&kc->lock);
    kc->is_abandoned = true;
    kc->refusal = err_set(&kc->refusal_why, -ESTALE, "the mount's directory was removed");
    pthread_mutex_unlock(&kc->lock);
}

/* --- moves --- */

static bool overlaps(struct span key, struct span prefix)
{
    return span_has_prefix(key, prefix) || span_has_prefix(prefix, key);
}

uint64_t moves_in_the_way(const struct keycache *kc, struct span key)
{
    uint64_t serial = 0;

    for (struct list *l = kc->moves.next; l != &kc->moves; l = l->next) {
        const struct dir_rename *m = container_of(l, struct dir_rename, link);

        if (m->stored_us == 0 && (overlaps(key, m->args.from) || overlaps(key, m->args.to)))
            serial = m->serial;
    }
    return serial;
}

/* A report may be of a key that this mount has moved since. */
static void doubt_moved(struct keycache *kc, struct span key)
{
    struct buf now = {0};

    for (struct list *l = kc->moves.next; l != &kc->moves; l = l->next) {
        const struct dir_rename *m = container_of(l, struct dir_rename, link);
        struct buf next = {0};

        if (!span_has_prefix(key, m->args.from))
            continue;
        buf_add_span(&next, m->args.to);
        buf_add(&next, key.data + m->from.len, key.len - m->from.len);
        buf_fini(&now);
        now = next;
        key = buf_span(&now);
        if (now.err == 0)
            trie_doubt(kc, key, BALLOT_NONE);
        else
            trie_doubt_all(kc, (struct span){0});
    }
    buf_fini(&now);
}

static void forget_old_moves(struct keycache *kc)
{
    while (!list_empty(&kc->moves)) {
        struct dir_rename *m = container_of(kc->moves.next, struct dir_rename, link);

        if (m->stored_us == 0 || batches_now_us(kc) < m->stored_us + 2ULL * FEED_SILENT_US)
            break;
        dir_rename_free(m);
    }
}

/* --- the feed --- */

bool keycache_note_change(struct keycache *kc, struct span key, struct ballot version)
{
    bool is_own = kc->opts.defers_changes &&
                  ballot_owner(version) == client_options(kc->opts.client)->proposer;

    /* A home is never cached, and the mount must hear of it when a directory takes it along. */
    if (is_own && !key_is_internal(key))
        return false;
    if (kc->opts.defers_changes) /* so that a batch is born after the tombstones that it meets */
        client_saw(kc->opts.client, version);
    pthread_mutex_lock(&kc->lock);
    forget_old_moves(kc);
    if (keycache_covers(kc, key)) {
        trie_doubt(kc, key, version);
        doubt_moved(kc, key);
    }
    trie_unlock(kc);
    return true;
}

void keycache_note_live(struct keycache *kc, bool live)
{
    pthread_mutex_lock(&kc->lock);
    kc->live = live;
    trie_doubt_all(kc, (struct span){0});
    if (kc->delegations.n > 0)
        batches_wake(kc);
    trie_unlock(kc);
}

void keycache_invalidate(struct keycache *kc)
{
    pthread_mutex_lock(&kc->lock);
    trie_doubt_all(kc, (struct span){0});
    trie_unlock(kc);
}

/* --- calls --- */

static bool unlock_with(struct keycache *kc, struct need need)
{
    trie_unlock(kc);
    return need.kind == NEED_NOTHING;
}

bool keycache_try_read(struct keycache *kc, const struct read_args *args, struct read_result *out)
{
    pthread_mutex_lock(&kc->lock);
    return unlock_with(kc, view_read(kc, args, out));
}

bool keycache_try_list(struct keycache *kc, const struct list_args *args, struct list_result *out)
{
    pthread_mutex_lock(&kc->lock);
    return unlock_with(kc, view_list(kc, args, out));
}

bool keycache_try_write(struct keycache *kc, const struct write_args *args,
                        struct write_result *out)
{
    pthread_mutex_lock(&kc->lock);
    return unlock_with(kc, change_write(kc, args, out));
}

bool keycache_try_rename(struct keycache *kc, const struct rename_args *args,
                         struct write_result *out)
{
    pthread_mutex_lock(&kc->lock);
    return unlock_with(kc, change_rename(kc, args, out));
}

bool keycache_try_link(struct keycache *kc, const struct link_args *args, struct write_result *out)
{
    pthread_mutex_lock(&kc->lock);
    return unlock_with(kc, change_link(kc, args, out));
}

bool keycache_try_move(struct keycache *kc, const struct move_args *args)
{
    pthread_mutex_lock(&kc->lock);
    forget_old_moves(kc);
    return unlock_with(kc, change_move(kc, args));
}

bool keycache_try_barrier(struct keycache *kc)
{
    bool is_clean;

    pthread_mutex_lock(&kc->lock);
    is_clean = list_empty(&kc->batches) && kc->unreported == 0;
    kc->status.n_barriers += is_clean;
    pthread_mutex_unlock(&kc->lock);
    return is_clean;
}

bool keycache_has_value(struct keycache *kc, struct span key)
{
    struct extents map = {0};
    enum knowledge known;
    const struct record *rec;
    struct trie_node *n;
    bool has;

    pthread_mutex_lock(&kc->lock);
    n = trie_find(kc, key, &known);
    rec = node_record(n, known);
    has = n != NULL && rec != NULL && rec->size <= INLINE_VALUE_MAX &&
          value_map(n, n->change, &map) == 0;
    trie_unlock(kc);
    extents_fini(&map);
    return has;
}
