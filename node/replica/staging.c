/* staging.c - a block list on its way into the store: expand, verify, check closure, put, lease. */
#include "node/replica/staging.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/id_map.h"
#include "common/proto/encodings/compressed.h"
#include "common/proto/encodings/delta.h"
#include "node/replica/replica_impl.h"
#include "node/replica/stored_tree.h"
#include "node/store/lending.h"
#include "node/store/shard.h"

#define BLOCKS_MAX 65536u /* of one list; bounds the memory for a list of tiny blocks */

/* --- deltas ----------------------------------------------------------------------------------- */

struct expansion {
    struct replica_request *rq;
    unsigned n_reads; /* of data blocks */
    uint64_t read_us;
    struct block_ref sharded[BLOCK_FETCH_MAX]; /* origins that are yet to be completed */
    unsigned n_sharded, n_completed;
    uint8_t stored[BLOCK_LEN_MAX], expanded[BLOCK_LEN_MAX]; /* an origin */
};

static bool find_completed(const struct replica_request *rq, struct block_ref ref, struct span *out)
{
    for (const struct completion *c = rq->completions; c != NULL; c = c->earlier) {
        for (const struct block *b = c->blocks.blocks; b < c->blocks.blocks + c->blocks.n; b++) {
            if (block_ref_eq(b->ref, ref)) {
                *out = b->bytes;
                return true;
            }
        }
    }
    return false;
}

/* Zeros stand in for such an origin, so that one pass finds many. */
static struct span put_off(struct expansion *x, const struct block *shard)
{
    size_t len = shard_plain_len(shard->bytes);

    if (x->n_sharded < BLOCK_FETCH_MAX)
        x->sharded[x->n_sharded++] = shard->ref;
    return span_of(memset(x->expanded, 0, len), len);
}

/* Returns -EINPROGRESS, or why the origins cannot be completed. */
static int begin_origins(struct expansion *x)
{
    struct replica *r = x->rq->r;
    uint8_t states[BLOCK_FETCH_MAX];
    struct block_buffer own;
    int err = block_buffer_init(&own, r, x->n_sharded);

    if (err == 0)
        err = block_buffer_load(&own, r->opts.store,
                                span_of(x->sharded, x->n_sharded * sizeof(x->sharded[0])), states);
    if (err == 0 && own.n == x->n_sharded)
        err = completion_begin(x->rq, &own, span_of(states, own.n));
    block_buffer_fini(&own);
    return err == -EINPROGRESS || err == -ENOMEM ? err : -ENOENT;
}

/* 0, -EINPROGRESS, or -ENOENT. */
static int end_origins(struct replica_request *rq)
{
    struct completion *c = rq->completions;
    unsigned n = c != NULL ? c->blocks.n : 0;
    int err = completion_end(rq);

    if (err == -EINPROGRESS)
        return err;
    return err < 0 || (c != NULL && c->blocks.n < n) ? -ENOENT : 0;
}

/* Naming an origin takes its whole reference, with which the token could fetch it as well. */
static int load_origin(void *arg, struct block_ref ref, struct span *out)
{
    struct expansion *x = arg;
    struct replica *r = x->rq->r;
    uint64_t began_us = replica_now_us(r);
    struct block origin = {.ref = ref};
    int len, err;

    if (find_completed(x->rq, ref, out)) {
        x->n_completed++;
        return 0;
    }
    if (r->opts.store->ops->blocks_get(r->opts.store, &ref, 1, x->stored, &len) < 0 ||
        len == -ENOENT)
        return -ENOENT;
    origin.bytes = span_of(x->stored, len > 0 ? (size_t)len : 0);
    if (block_is_shard(&origin)) {
        *out = put_off(x, &origin);
        return 0;
    }
    err = block_expand(&origin, x->expanded);
    if (err == -EBADMSG)
        replica_report_tree(r, x->rq->m.key);
    if (err < 0)
        return -ENOENT;
    *out = origin.bytes;
    if (ref.level == 0) {
        x->n_reads++;
        x->read_us += replica_now_us(r) - began_us;
    }
    return 0;
}

bool staging_has_compressed(const struct replica_request *rq)
{
    struct block_list list;

    return !(rq->m.flags & MSG_DELTAS) && block_list_open(request_body(rq), &list) == 0 &&
           list.has_compressed;
}

int staging_expand(struct replica_request *rq)
{
    struct replica *r = rq->r;
    struct expansion x;
    struct blob *list;
    int err;

    if (!(rq->m.flags & MSG_DELTAS))
        return 0;
    x = (struct expansion){.rq = rq};
    list = buffer_pool_get(&r->buffers, rq->m.expanded_len);
    err = list != NULL ? end_origins(rq) : -ENOMEM;
    if (err == 0)
        err = delta_list_expand(request_body(rq), load_origin, &x, list->data, list->len);
    if (err == 0 && x.n_sharded > 0)
        err = begin_origins(&x);
    if (err == -EINPROGRESS) {
        blob_unref(list);
        return err;
    }
    completions_free(rq);
    rq->m.flags &= ~(uint32_t)MSG_DELTAS;
    if (x.n_reads > 0)
        read_time_note(&r->read_time, replica_now_us(r), x.n_reads, x.read_us);
    blob_unref(rq->value);
    rq->value = NULL;
    if (err == 0) {
        rq->value = list;
        atomic_fetch_add(&r->blocks.n_deltas, x.n_reads + x.n_completed);
        return 0;
    }
    blob_unref(list);
    rq->lacks_blocks = err == -ENOENT;
    if (err == -EBADMSG)
        return request_fail(rq, -EINVAL, "the delta list is malformed");
    return rq->lacks_blocks ? 0 : request_fail(rq, err, "no memory to expand the deltas");
}

/* --- block lists ------------------------------------------------------------------------------ */

struct staging {
    struct replica *r;
    struct block *blocks;
    unsigned n;
    uint64_t n_bytes;     /* if all were plain */
    struct id_map places; /* block id to its first index in `blocks`, plus 1 */
    struct buf named;     /* references of the blocks and of their children */
};

static int add_block(struct staging *st, const struct block *b)
{
    uint64_t id = block_id(b->ref);

    st->blocks[st->n++] = *b;
    st->n_bytes += block_plain_len(b);
    block_ref_encode(&st->named, b->ref);
    if (b->ref.level > 0)
        buf_add_span(&st->named, b->bytes);
    if (id_map_get(&st->places, id) == 0 && id_map_set(&st->places, id, st->n) < 0)
        return -ENOMEM;
    return st->named.err;
}

/* A recovery stores this in place of a lost block, so that the rest of its tree can follow. */
static bool is_placeholder(const struct replica_request *rq, const struct block *b)
{
    return (rq->m.flags & MSG_RESTORE) && b->ref.level == 0 && b->bytes.len == 0 &&
           !block_is_hole(b->ref);
}

/* A node that this one pulls from has expanded the block when it took it. */
static int verify(const struct replica_request *rq, const struct block_list *list, struct block b)
{
    uint8_t room[BLOCK_LEN_MAX];

    if (is_placeholder(rq, &b))
        return 0;
    if (!list->has_compressed && block_is_compressed(&b))
        return -EBADMSG;
    return rq->m.flags & MSG_FROM ? block_verify_stored(&b) : block_expand(&b, room);
}

static int parse(struct staging *st, struct replica_request *rq)
{
    struct block_list list;
    struct block b;
    int err = 0;

    if (block_list_open(request_body(rq), &list) < 0)
        return request_fail(rq, -EINVAL, "the block list is malformed");
    if (list.n > BLOCKS_MAX)
        return request_fail(rq, -EFBIG, "a list has at most %u blocks, not %u", BLOCKS_MAX, list.n);
    if (list.has_compressed && !rq->r->opts.store->compresses)
        return request_fail(rq, -EINVAL, "this node takes no compressed blocks");
    st->blocks = calloc(list.n + 1, sizeof(*st->blocks));
    if (st->blocks == NULL)
        return -ENOMEM;
    while (err == 0 && block_list_next(&list, &b)) {
        err = verify(rq, &list, b);
        if (err == -EBADMSG)
            return request_fail(rq, -EINVAL, "block %u is malformed or fails its checksum", st->n);
        if (err == 0)
            err = add_block(st, &b);
        if (st->n_bytes > BLOCK_LIST_LEN_MAX)
            return request_fail(rq, -EFBIG, "a list expands to at most %u bytes",
                                BLOCK_LIST_LEN_MAX);
    }
    return err;
}

static bool is_among_first(const struct staging *st, unsigned n, struct block_ref ref)
{
    uint64_t place = id_map_get(&st->places, block_id(ref));

    return place != 0 && place <= n && block_ref_eq(st->blocks[place - 1].ref, ref);
}

/*
 * Checks that each of refs is a hole, one of the list's first n_before blocks, or stored. Those
 * that `known` has in the same place are. 0, -ENOENT, or the store's error.
 */
static int check_present(const struct staging *st, unsigned n_before, struct span refs,
                         struct span known)
{
    struct store *s = st->r->opts.store;
    struct block_ref wanted[BLOCK_FANOUT];
    bool has[BLOCK_FANOUT];
    unsigned n = 0;
    int err;

    for (unsigned i = 0; i < block_n_refs(refs); i++) {
        struct block_ref ref = block_ref_at(refs, i);

        if (!block_is_hole(ref) && !block_ref_eq(ref, block_ref_at(known, i)) &&
            !is_among_first(st, n_before, ref))
            wanted[n++] = ref;
    }
    err = n > 0 ? s->ops->blocks_has(s, wanted, n, has) : 0;
    for (unsigned i = 0; err == 0 && i < n; i++)
        if (!has[i])
            err = -ENOENT;
    return err;
}

static int check_closure(const struct staging *st, struct block_ref root)
{
    int err = check_present(st, st->n, span_of(&root, sizeof(root)), (struct span){0});

    for (unsigned i = 0; err == 0 && i < st->n; i++) {
        const struct block *b = &st->blocks[i];
        struct index_block origin;

        if (b->ref.level == 0)
            continue;
        if (b->origin.level == 0 || index_block_load(st->r->opts.store, b->origin, &origin) < 0)
            origin.n = 0;
        err = check_present(st, i, b->bytes, index_block_refs(&origin));
    }
    return err;
}

/* A placeholder must not replace what is left of the block. That is stored again instead. */
static int spare_remnant(struct staging *st, const struct block *b, bool *is_spared)
{
    struct store *s = st->r->opts.store;
    uint8_t bytes[BLOCK_LEN_MAX];
    int len, err = store_get_with_retired(s, &b->ref, 1, bytes, &len);

    *is_spared = err == 0 && len > 0;
    if (*is_spared)
        err = s->ops->blocks_put(s, &(struct block){b->ref, .bytes = span_of(bytes, (size_t)len)},
                                 1, true);
    return err;
}

/* Leaves out the blocks that are to stay as they are stored. They are pinned, and get a lease. */
static int omit_kept(struct staging *st, struct replica_request *rq)
{
    unsigned n = 0;
    int err = 0;

    for (unsigned i = 0; err == 0 && i < st->n; i++) {
        const struct block *b = &st->blocks[i];
        bool is_kept = false;

        if (is_placeholder(rq, b)) {
            err = spare_remnant(st, b, &is_kept);
            replica_report_tree(st->r, rq->m.key);
        } else {
            err = guard_check_block(rq, b, &is_kept);
        }
        if (is_kept)
            leases_stage(st->r->leases, b, 1);
        else
            st->blocks[n++] = *b;
    }
    st->n = n;
    return err;
}

static int put(const struct staging *st, const struct replica_request *rq, bool sync)
{
    struct replica *r = st->r;
    struct store *s = r->opts.store;
    bool skips_cache = (rq->m.flags & MSG_UNCACHED) && s->ops->blocks_put_uncached != NULL;
    int err = skips_cache ? s->ops->blocks_put_uncached(s, st->blocks, st->n, sync)
                          : s->ops->blocks_put(s, st->blocks, st->n, sync);

    if (err == -ENOSPC && s->ops->blocks_put_essential != NULL &&
        lending_allows(s, &rq->m, st->n_bytes))
        err = s->ops->blocks_put_essential(s, st->blocks, st->n, sync);
    if (err == -ENOSPC) {
        if (!eviction_relieve(r->eviction, st->n_bytes))
            collector_reclaim(r->collector);
        err = s->ops->blocks_put(s, st->blocks, st->n, sync);
    }
    if (err < 0) {
        /* Some may be stored all the same. */
        atomic_fetch_add(&r->n_doubts, 1);
        leases_collect_later(r->leases);
        return err;
    }
    leases_stage(r->leases, st->blocks, st->n);
    atomic_fetch_add(&r->blocks.n_stored, st->n);
    atomic_fetch_add(&r->blocks.bytes_stored, st->n_bytes);
    return 0;
}

int staging_store(struct replica_request *rq, struct block_ref root)
{
    struct staging st = {.r = rq->r};
    struct pin pin;
    int err;

    if (rq->lacks_blocks)
        return 0;
    err = parse(&st, rq);
    if (err == 0 && st.n > 0)
        err = eviction_admit(rq, st.n_bytes);
    if (err < 0)
        goto out;
    leases_pin(st.r->leases, &pin, buf_span(&st.named));
    err = check_closure(&st, root);
    rq->lacks_blocks = err == -ENOENT;
    if (rq->lacks_blocks)
        err = 0;
    else if (err == 0)
        err = omit_kept(&st, rq);
    if (err == 0 && !rq->lacks_blocks && st.n > 0)
        err = put(&st, rq, rq->m.kind == MSG_STAGE);
    leases_unpin(st.r->leases, &pin);
out:
    buf_fini(&st.named);
    id_map_fini(&st.places);
    free(st.blocks);
    if (err == 0)
        return 0;
    (void)request_fail(rq, err, "cannot store blocks: %s%s", strerror(-err),
                       err == -ENOSPC && st.r->parity.is_held_up ? PARITY_HELD_UP_TEXT : "");
    return eviction_excuse(rq, st.n_bytes);
}
