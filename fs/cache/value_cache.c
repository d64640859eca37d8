/* value_cache.c - direct-mapped by inode id, as ids are consecutive, and evicted in LRU order. */
#include "fs/cache/value_cache.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/limits.h"
#include "common/base/list.h"

#define N_SLOTS 65536u

struct cached_value {
    struct list link;
    uint64_t inode, content_id;
    struct pinned *pinned;
};

struct value_cache {
    size_t bytes_max;
    pthread_mutex_t lock; /* guards all below; innermost */
    size_t bytes;
    struct list lru; /* least recently used first */
    struct cached_value *slots[N_SLOTS];
};

static size_t cost_of(const struct cached_value *v)
{
    return sizeof(*v) + pinned_size(v->pinned);
}

static void evict_locked(struct value_cache *c, uint64_t inode)
{
    struct cached_value *v = c->slots[inode % N_SLOTS];

    if (v == NULL)
        return;
    c->slots[inode % N_SLOTS] = NULL;
    c->bytes -= cost_of(v);
    list_remove(&v->link);
    pinned_unref(v->pinned);
    free(v);
}

static void shrink_locked(struct value_cache *c, size_t bytes)
{
    while (c->bytes > bytes)
        evict_locked(c, container_of(c->lru.next, struct cached_value, link)->inode);
}

struct value_cache *value_cache_new(size_t bytes_max)
{
    struct value_cache *c = calloc(1, sizeof(*c));

    if (c == NULL)
        return NULL;
    c->bytes_max = bytes_max;
    pthread_mutex_init(&c->lock, NULL);
    list_init(&c->lru);
    return c;
}

void value_cache_free(struct value_cache *c)
{
    if (c == NULL)
        return;
    shrink_locked(c, 0);
    pthread_mutex_destroy(&c->lock);
    free(c);
}

/* A reference could pin a much larger buffer, or a lease. */
static struct pinned *copy_of(struct value bytes)
{
    struct value copy = {0};
    struct pinned *s = value_copy(value_span(bytes), &copy) == 0 ? pinned_of_value(copy) : NULL;

    value_fini(&copy);
    return s;
}

void value_cache_put(struct value_cache *c, uint64_t inode, uint64_t content_id,
                     const struct pinned *pinned)
{
    struct cached_value *v;
    struct value bytes;

    if (!pinned_bytes(pinned, &bytes) || content_id == 0 || bytes.len > CHUNK_SIZE)
        return;
    v = malloc(sizeof(*v));
    if (v == NULL)
        return;
    *v = (struct cached_value){.inode = inode, .content_id = content_id, .pinned = copy_of(bytes)};
    pthread_mutex_lock(&c->lock);
    evict_locked(c, inode);
    c->slots[inode % N_SLOTS] = v;
    c->bytes += cost_of(v);
    list_insert(&c->lru, &v->link);
    shrink_locked(c, c->bytes_max);
    pthread_mutex_unlock(&c->lock);
}

struct pinned *value_cache_get(struct value_cache *c, uint64_t inode, uint64_t content_id)
{
    struct pinned *s = NULL;
    struct cached_value *v;

    pthread_mutex_lock(&c->lock);
    v = c->slots[inode % N_SLOTS];
    if (v != NULL && v->inode == inode && v->content_id == content_id) {
        s = pinned_ref(v->pinned);
        list_move(&c->lru, &v->link);
    }
    pthread_mutex_unlock(&c->lock);
    return s;
}
