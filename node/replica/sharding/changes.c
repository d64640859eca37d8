/* changes.c - shards, rebuilds, checks and releases blocks. */
#include "node/replica/sharding/changes.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "node/replica/replica_impl.h"
#include "node/replica/stored_tree.h"
#include "node/store/shard.h"

struct selection {
    struct block_ref refs[BLOCK_REFS_MAX];
    unsigned n;
};

static struct span refs_of(const struct selection *s)
{
    return span_of(s->refs, s->n * sizeof(s->refs[0]));
}

typedef int change_fn(const struct asker *a, struct span refs, struct outcome *out);

static int in_parts(change_fn *change, const struct asker *a, struct span refs, struct outcome *out)
{
    const size_t part_len = BLOCK_FETCH_MAX * sizeof(struct block_ref);
    int err = 0;

    for (size_t at = 0; err == 0 && at < refs.len; at += part_len)
        err = change(a, span_of(refs.data + at, min_u64(refs.len - at, part_len)), out);
    return err;
}

static void note_changed(struct replica *r, unsigned n, struct outcome *out)
{
    out->n_changed += n;
    marks_note_change(r->marks);
    collector_compact(r->collector);
}

/* --- sharding --------------------------------------------------------------------------------- */

static int store_shards(struct replica *r, const struct block_buffer *whole, uint64_t n_revivals,
                        struct outcome *out)
{
    struct store *s = r->opts.store;
    struct blob *room = buffer_pool_get(&r->buffers, (size_t)whole->n * SHARD_LEN_MAX);
    struct block shards[BLOCK_FETCH_MAX];
    size_t len = 0;
    unsigned n = 0;
    int err = room != nullptr ? 0 : -ENOMEM;

    for (unsigned i = 0; err == 0 && i < whole->n; i++) {
        const struct block *b = &whole->blocks[i];

        if (whole->is_shard[i])
            continue;
        shards[n] = (struct block){b->ref, .bytes = shard_make(b, r->opts.self, room->data + len)};
        len += shards[n].bytes.len;
        if (shards[n++].bytes.len == 0)
            err = err_set(&out->why, -EIO,
                          "a new shard does not decode: check this machine's memory");
    }
    if (err == 0 && n > 0)
        err = s->pledges->replace(s, shards, n, n_revivals);
    blob_unref(room);
    if (err == 0 && n > 0) {
        r->parity.bytes_saved += len;
        note_changed(r, n, out);
    }
    return err;
}

static int shard_part(const struct asker *a, struct span refs, struct outcome *out)
{
    struct replica *r = a->replica;
    struct store *s = r->opts.store;
    uint64_t n_revivals = s->pledges->counts(s).n_revivals;
    struct holding held[BLOCK_FETCH_MAX];
    uint8_t states[BLOCK_FETCH_MAX];
    struct selection ready = {};
    struct block_buffer whole;
    int err = holders_ask(a, refs, MSG_RESTORE | MSG_PROMISE, held, &out->why);

    for (unsigned i = 0; err == 0 && i < block_n_refs(refs); i++) {
        if (held[i].own == PLEDGE_IN_USE && held[i].has_enough_holders)
            ready.refs[ready.n++] = block_ref_at(refs, i);
        else
            out->n_left += held[i].own == PLEDGE_IN_USE;
    }
    if (ready.n == 0)
        return err;
    err = block_buffer_init(&whole, r, ready.n);
    if (err == 0)
        err = block_buffer_load(&whole, s, refs_of(&ready), states);
    if (err == 0 && whole.n > 0)
        err = store_shards(r, &whole, n_revivals, out);
    block_buffer_fini(&whole);
    return err;
}

int change_to_shards(const struct asker *a, struct span refs, struct outcome *out)
{
    a->replica->parity.is_all_whole = false;
    return in_parts(shard_part, a, refs, out);
}

/* --- rebuilding ------------------------------------------------------------------------------- */

static int complete(const struct asker *a, struct block_buffer *b, uint8_t *states, struct err *why)
{
    struct gathering *g = block_buffer_gathering(b, a->replica, (struct span){});
    int err = g != nullptr ? cluster_run(a->cluster, gathering_start, g, a->waiter, why) : -ENOMEM;

    if (err == 0 && block_buffer_complete(b, g, states) < 0)
        err = err_set(why, -EHOSTDOWN, "waiting for a node with a second shard");
    gathering_free(g);
    return err;
}

static int rebuild_part(const struct asker *a, struct span refs, struct outcome *out)
{
    struct replica *r = a->replica;
    struct store *s = r->opts.store;
    uint64_t n_retirements = s->pledges->counts(s).n_retirements;
    uint8_t states[BLOCK_FETCH_MAX];
    struct block_buffer b;
    int err = block_buffer_init(&b, r, block_n_refs(refs));

    if (err == 0)
        err = block_buffer_load(&b, s, refs, states);
    if (err == 0 && b.n_shards > 0)
        err = complete(a, &b, states, &out->why);
    if (err == 0 && b.n > 0)
        err = s->ops->blocks_put(s, b.blocks, b.n, true);
    if (s->pledges->counts(s).n_retirements != n_retirements) /* this may have revived garbage */
        leases_collect_later(r->leases);
    if (err == 0 && b.n > 0)
        note_changed(r, b.n, out);
    block_buffer_fini(&b);
    return err;
}

int change_to_whole(const struct asker *a, struct span refs, struct outcome *out)
{
    return in_parts(rebuild_part, a, refs, out);
}

int check_shards(const struct asker *a, struct span refs, struct outcome *out)
{
    struct holding held[BLOCK_REFS_MAX];
    struct selection exposed = {};
    /* A node that recovers would lack blocks. But two that do must not wait for each other. */
    uint32_t flags = replica_votes(a->replica) ? MSG_PROMISE : MSG_PROMISE | MSG_RESTORE;
    int err = holders_ask(a, refs, flags, held, &out->why);

    for (unsigned i = 0; err == 0 && i < block_n_refs(refs); i++)
        if (!held[i].has_enough_holders)
            exposed.refs[exposed.n++] = block_ref_at(refs, i);
    return err < 0 ? err : change_to_whole(a, refs_of(&exposed), out);
}

/* --- releasing -------------------------------------------------------------------------------- */

static int release(struct replica *r, const struct selection *needless, uint64_t n_revivals,
                   struct outcome *out)
{
    struct store *s = r->opts.store;
    int64_t before = store_pledge_totals(s).retired_len;
    int err = s->pledges->release(s, needless->refs, needless->n, n_revivals);
    int64_t freed = before - store_pledge_totals(s).retired_len;

    if (err < 0)
        return err;
    out->freed_len += freed > 0 ? (uint64_t)freed : 0;
    note_changed(r, needless->n, out);
    return 0;
}

int release_retired(const struct asker *a, struct span refs, bool hurries, struct outcome *out)
{
    struct store *s = a->replica->opts.store;
    uint64_t n_revivals = s->pledges->counts(s).n_revivals;
    struct selection needless = {}, moved = {};
    struct holding held[BLOCK_REFS_MAX];
    int err = holders_ask(a, refs, MSG_RESTORE | (hurries ? MSG_RECLAIM : 0), held, &out->why);

    for (unsigned i = 0; err == 0 && i < block_n_refs(refs); i++) {
        out->has_hope |= held[i].may_change_soon;
        if (held[i].own == PLEDGE_IN_USE)
            continue;
        if (!held[i].has_users || held[i].has_enough_users) {
            needless.refs[needless.n++] = block_ref_at(refs, i);
            continue;
        }
        out->n_left++;
        if (held[i].has_unpledged)
            moved.refs[moved.n++] = block_ref_at(refs, i);
    }
    if (needless.n > 0)
        err = release(a->replica, &needless, n_revivals, out);
    /* After a rename, the new replicas would otherwise pledge only when they shard. */
    return err == 0 && moved.n > 0
               ? holders_ask(a, refs_of(&moved), MSG_RESTORE | MSG_PROMISE, held, &out->why)
               : err;
}
