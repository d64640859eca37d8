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

#define BLOCKS_MAX 65536u /* of one list; bounds the memory for a list of tiny blocks */

/* --- deltas ----------------------------------------------------------------------------------- */

struct expansion {
    struct replica_request *rq;
    unsigned n_reads; /* of data blocks */
    uint64_t read_us;
    uint8_t stored[BLOCK_LEN_MAX], expanded[BLOCK_LEN_MAX]; /* an origin */
};

/* Naming an origin takes its whole reference, with which the token could fetch it as well. */
static int load_origin(void *arg, struct block_ref ref, struct span *out)
{
    struct expansion *x = arg;
    struct replica *r = x->rq->r;
    uint64_t began_us = replica_now_us(r);
    struct block origin = {.ref = ref};
    int len, err;

    if (r->opts.store->ops->blocks_get(r->opts.store, &ref, 1, x->stored, &len) < 0 ||
        len == -ENOENT)
        return -ENOENT;
    origin.bytes = span_of(x->stored, len > 0 ? (size_t)len : 0);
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
    int err = -ENOMEM;

    if (!(rq->m.flags & MSG_DELTAS))
        return 0;
    rq->m.flags &= ~(uint32_t)MSG_DELTAS;
    x = (struct expansion){.rq = rq};
    list = buffer_pool_get(&r->buffers, rq->m.expanded_len);
    if (list != NULL)
        err = delta_list_expand(request_body(rq), load_origin, &x, list->data, list->len);
    if (x.n_reads > 0)
        read_time_note(&r->read_time, replica_now_us(r), x.n_reads, x.read_us);
    blob_unref(rq->value);
    rq->value = NULL;
    if (err == 0) {
        rq->value = list;
        atomic_fetch_add(&r->blocks.n_deltas, x.n_reads);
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

/* A node that this one pulls from has expanded the block when it took it. */
static int verify(const struct replica_request *rq, const struct block_list *list, struct block b)
{
    uint8_t room[BLOCK_LEN_MAX];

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
    if (err == 0)
        err = guard_check_blocks(rq, st.blocks, st.n);
    if (err == 0 && st.n > 0)
        err = eviction_admit(rq, st.n_bytes);
    if (err < 0)
        goto out;
    leases_pin(st.r->leases, &pin, buf_span(&st.named));
    err = check_closure(&st, root);
    rq->lacks_blocks = err == -ENOENT;
    if (rq->lacks_blocks)
        err = 0;
    else if (err == 0 && st.n > 0)
        err = put(&st, rq, rq->m.kind == MSG_STAGE);
    leases_unpin(st.r->leases, &pin);
out:
    buf_fini(&st.named);
    id_map_fini(&st.places);
    free(st.blocks);
    if (err == 0)
        return 0;
    (void)request_fail(rq, err, "cannot store blocks: %s", strerror(-err));
    return eviction_excuse(rq, st.n_bytes);
}
