/* block_pool.c - the working set of one operation. */
#include "common/client/blocks/block_pool.h"

#include <errno.h>
#include <string.h>

#include "common/client/blocks/stripes.h"

static void note_missing(struct block_pool *pool, struct block_ref ref, uint32_t stripe)
{
    for (unsigned i = pool->n_missing; i > 0; i--)
        if (block_ref_eq(pool->missing[i - 1], ref))
            return;
    if (pool->n_missing < BLOCK_FETCH_MAX) {
        pool->stripes[pool->n_missing] = stripe;
        pool->missing[pool->n_missing++] = ref;
    }
}

int block_pool_get(struct block_pool *pool, struct block_ref ref, struct value *out)
{
    return block_pool_get_at(pool, ref, 0, out);
}

int block_pool_get_at(struct block_pool *pool, struct block_ref ref, uint64_t offset,
                      struct value *out)
{
    const struct value *held = block_map_find(&pool->held, ref);
    struct value cached;
    int err;

    if (held != NULL) {
        *out = *held;
        return 0;
    }
    if (pool->cache == NULL || !tree_cache_get(pool->cache, ref, &cached)) {
        note_missing(pool, ref, stripe_at(offset));
        return -EAGAIN;
    }
    err = block_map_add(&pool->held, ref, cached);
    if (err == 0)
        *out = cached;
    value_fini(&cached);
    return err;
}

/* Keeps the order, in which a replica can read neighbours together. */
unsigned block_pool_group(struct block_pool *pool, unsigned n_replicas)
{
    unsigned n = 0;

    for (unsigned i = 0; i < pool->n_missing; i++) {
        struct block_ref ref = pool->missing[i];
        uint32_t stripe = pool->stripes[i];

        if (stripe != STRIPE_ANY && stripe % n_replicas != pool->stripes[0] % n_replicas)
            continue;
        memmove(pool->missing + n + 1, pool->missing + n, (i - n) * sizeof(ref));
        memmove(pool->stripes + n + 1, pool->stripes + n, (i - n) * sizeof(stripe));
        pool->stripes[n] = stripe;
        pool->missing[n++] = ref;
    }
    return n;
}

int block_pool_add_list(struct block_pool *pool, struct value list)
{
    struct block_list blocks;
    struct block b;
    unsigned n_missing = 0;
    int err = block_list_open(value_span(list), &blocks);

    if (err < 0)
        return err;
    while (block_list_next(&blocks, &b)) {
        struct value bytes = {list.blob, b.bytes.data, b.bytes.len};

        if (block_verify(b.ref, b.bytes) < 0)
            err = -EBADMSG;
        else if (block_map_add(&pool->held, b.ref, bytes) < 0)
            return -ENOMEM;
        else if (b.ref.level > 0 && pool->cache != NULL)
            tree_cache_put(pool->cache, b.ref, b.bytes);
    }
    for (unsigned i = 0; i < pool->n_missing; i++) {
        if (block_map_find(&pool->held, pool->missing[i]) == NULL) {
            pool->stripes[n_missing] = pool->stripes[i];
            pool->missing[n_missing++] = pool->missing[i];
        }
    }
    pool->n_missing = n_missing;
    return err;
}

void block_pool_clear(struct block_pool *pool)
{
    block_map_fini(&pool->held);
    pool->n_missing = 0;
}
