/* block_pool.c - the working set of one operation. */
#include "common/client/blocks/block_pool.h"

#include <errno.h>
#include <string.h>

#include "common/client/blocks/stripes.h"
#include "common/proto/encodings/compressed.h"
#include "common/proto/encodings/sketch.h"

static void note_missing(struct block_pool *pool, struct block_ref ref, uint64_t offset,
                         uint32_t omitted)
{
    bool is_listed = false, lists_data = false;

    for (unsigned i = 0; i < pool->n_missing; i++) {
        is_listed |= block_ref_eq(pool->missing[i], ref);
        lists_data |= pool->missing[i].level == 0;
    }
    if (!is_listed && pool->n_missing == BLOCK_FETCH_MAX)
        return;
    if (!lists_data)
        pool->omitted = omitted;
    else if (ref.level == 0)
        pool->omitted &= omitted;
    if (!is_listed) {
        pool->stripes[pool->n_missing] = stripe_at(offset);
        pool->missing[pool->n_missing++] = ref;
    }
}

typedef bool cache_get_fn(struct tree_cache *cache, struct block_ref ref, struct value *out);

/* Looks in a map of the pool, and then in the cache unless get is NULL. 0, -EAGAIN or -ENOMEM. */
static int find(struct block_pool *pool, struct block_map *map, cache_get_fn *get,
                struct block_ref ref, struct value *out)
{
    const struct value *held = block_map_find(map, ref);
    struct value cached;
    int err;

    if (held != NULL) {
        *out = *held;
        return 0;
    }
    if (pool->cache == NULL || get == NULL || !get(pool->cache, ref, &cached))
        return -EAGAIN;
    err = block_map_add(map, ref, cached);
    if (err == 0)
        *out = cached;
    value_fini(&cached);
    return err;
}

int block_pool_get(struct block_pool *pool, struct block_ref ref, struct value *out)
{
    return block_pool_get_at(pool, ref, 0, out);
}

int block_pool_get_at(struct block_pool *pool, struct block_ref ref, uint64_t offset,
                      struct value *out)
{
    bool may_be_compressed = pool->keeps_compressed && ref.level == 0; /* the cache's are plain */
    int err = find(pool, &pool->held, may_be_compressed ? NULL : tree_cache_get, ref, out);

    if (err == -EAGAIN)
        note_missing(pool, ref, offset, 0);
    return err;
}

bool block_pool_peek(struct block_pool *pool, struct block_ref ref, struct value *out)
{
    return find(pool, &pool->held, tree_cache_get, ref, out) == 0;
}

int block_pool_get_excerpt(struct block_pool *pool, struct block_ref ref, uint64_t offset,
                           uint32_t omitted, struct value *out)
{
    cache_get_fn *get = omitted == ALL_PARTS ? tree_cache_get_sketch : NULL;
    int err;

    if (block_pool_peek(pool, ref, &(struct value){0}))
        return -EEXIST;
    err = find(pool, &pool->excerpts, get, ref, out);
    if (err == -EAGAIN)
        note_missing(pool, ref, offset, omitted);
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

/* Returns 0, -EBADMSG or -ENOMEM. */
static int add_verified(struct block_pool *pool, struct block_ref ref, struct value bytes)
{
    struct block b = {.ref = ref, .bytes = value_span(bytes)};

    if ((pool->keeps_compressed ? block_verify_stored(&b) : block_verify(ref, b.bytes)) == 0) {
        if (ref.level > 0 && pool->cache != NULL)
            tree_cache_put(pool->cache, ref, value_span(bytes));
        return block_map_add(&pool->held, ref, bytes);
    }
    if (pool->omitted == 0 || excerpt_verify(ref, pool->omitted, value_span(bytes)) < 0)
        return -EBADMSG;
    /* A database often writes the page that it has read. A write replaces its own origins. */
    if (pool->omitted != ALL_PARTS && pool->cache != NULL)
        tree_cache_put_sketch(pool->cache, ref, bytes.data);
    return block_map_add(&pool->excerpts, ref, bytes);
}

static bool has_arrived(struct block_pool *pool, struct block_ref ref)
{
    return block_map_find(&pool->held, ref) != NULL ||
           (pool->omitted != 0 && block_map_find(&pool->excerpts, ref) != NULL);
}

static void forget_arrived(struct block_pool *pool)
{
    unsigned n_missing = 0;

    for (unsigned i = 0; i < pool->n_missing; i++) {
        if (!has_arrived(pool, pool->missing[i])) {
            pool->stripes[n_missing] = pool->stripes[i];
            pool->missing[n_missing++] = pool->missing[i];
        }
    }
    pool->n_missing = n_missing;
}

int block_pool_add_list(struct block_pool *pool, struct value list)
{
    struct block_list blocks;
    struct block b;
    int err = block_list_open(value_span(list), &blocks);

    if (err < 0)
        return err;
    while (block_list_next(&blocks, &b)) {
        int added = add_verified(pool, b.ref, (struct value){list.blob, b.bytes.data, b.bytes.len});

        if (added == -ENOMEM)
            return added;
        if (added < 0)
            err = added;
    }
    forget_arrived(pool);
    return err;
}

int block_pool_give_up(struct block_pool *pool, unsigned n)
{
    int err = pool->takes_placeholders ? 0 : -EBADMSG;

    for (unsigned i = 0; err == 0 && i < n; i++)
        err = pool->missing[i].level > 0
                  ? -EBADMSG
                  : block_map_add(&pool->held, pool->missing[i], (struct value){0});
    forget_arrived(pool);
    return err;
}

void block_pool_trim(struct block_pool *pool, size_t n_bytes)
{
    block_map_trim(&pool->held, n_bytes);
    block_map_trim(&pool->excerpts, n_bytes / (BLOCK_LEN_MAX / SKETCH_LEN));
}

void block_pool_clear(struct block_pool *pool)
{
    block_map_fini(&pool->held);
    block_map_fini(&pool->excerpts);
    pool->n_missing = 0;
}
