/* tree_cache.c - two LRU maps behind a lock, so that data never evicts the index. */
#include "common/client/blocks/tree_cache.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/client/blocks/block_map.h"
#include "common/host/budgets.h"

struct tree_cache {
    pthread_mutex_t lock;
    struct block_map index, data;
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
    pthread_mutex_destroy(&cache->lock);
    free(cache);
}

static struct block_map *map_for(struct tree_cache *cache, struct block_ref ref)
{
    return ref.level > 0 ? &cache->index : &cache->data;
}

bool tree_cache_get(struct tree_cache *cache, struct block_ref ref, struct value *out)
{
    const struct value *found;

    pthread_mutex_lock(&cache->lock);
    found = block_map_find(map_for(cache, ref), ref);
    if (found != NULL)
        *out = value_ref(*found);
    pthread_mutex_unlock(&cache->lock);
    return found != NULL;
}

void tree_cache_put(struct tree_cache *cache, struct block_ref ref, struct span bytes)
{
    struct value copy; /* a reference would keep a whole message in memory */

    if (value_copy(bytes, &copy) < 0)
        return;
    pthread_mutex_lock(&cache->lock);
    (void)block_map_add(map_for(cache, ref), ref, copy);
    block_map_trim(map_for(cache, ref), ref.level > 0 ? memory_budget(MEMORY_INDEX_BLOCKS)
                                                      : memory_budget(MEMORY_DATA_BLOCKS));
    pthread_mutex_unlock(&cache->lock);
    value_fini(&copy);
}
