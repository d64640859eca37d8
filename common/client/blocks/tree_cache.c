/* tree_cache.c - three LRU maps behind a lock, so that data never evicts the index. */
#include "common/client/blocks/tree_cache.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/client/blocks/block_map.h"
#include "common/host/budgets.h"
#include "common/proto/encodings/sketch.h"

struct tree_cache {
    pthread_mutex_t lock;
    struct block_map index, data, sketches;
};

struct tree_cache *tree_cache_new(void)
{
    struct tree_cache *cache = calloc(1, sizeof(*cache));

    if (cache != NULL)
        pthread_mutex_init(&cache->lock, NULL);
    return cache;
}

void tree_cache_free(struct tree_cache *cache)
{
    if (cache == NULL)
        return;
    block_map_fini(&cache->index);
    block_map_fini(&cache->data);
    block_map_fini(&cache->sketches);
    pthread_mutex_destroy(&cache->lock);
    free(cache);
}

static bool get(struct tree_cache *cache, struct block_map *map, struct block_ref ref,
                struct value *out)
{
    const struct value *found;

    pthread_mutex_lock(&cache->lock);
    found = block_map_find(map, ref);
    if (found != NULL)
        *out = value_ref(*found);
    pthread_mutex_unlock(&cache->lock);
    return found != NULL;
}

static void put(struct tree_cache *cache, struct block_map *map, enum memory_use use,
                struct block_ref ref, struct span bytes)
{
    struct value copy; /* a reference would keep a whole message in memory */

    if (value_copy(bytes, &copy) < 0)
        return;
    pthread_mutex_lock(&cache->lock);
    (void)block_map_add(map, ref, copy);
    block_map_trim(map, memory_budget(use));
    pthread_mutex_unlock(&cache->lock);
    value_fini(&copy);
}

bool tree_cache_get(struct tree_cache *cache, struct block_ref ref, struct value *out)
{
    return get(cache, ref.level > 0 ? &cache->index : &cache->data, ref, out);
}

void tree_cache_put(struct tree_cache *cache, struct block_ref ref, struct span bytes)
{
    if (ref.level > 0)
        put(cache, &cache->index, MEMORY_INDEX_BLOCKS, ref, bytes);
    else
        put(cache, &cache->data, MEMORY_DATA_BLOCKS, ref, bytes);
}

bool tree_cache_get_sketch(struct tree_cache *cache, struct block_ref ref, struct value *out)
{
    return get(cache, &cache->sketches, ref, out);
}

void tree_cache_put_sketch(struct tree_cache *cache, struct block_ref ref, const uint8_t *sketch)
{
    put(cache, &cache->sketches, MEMORY_SKETCHES, ref, span_of(sketch, SKETCH_LEN));
}
