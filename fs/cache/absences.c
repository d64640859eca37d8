/* absences.c - direct-mapped by the hash of the key. */
#include "fs/cache/absences.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"

#define N_SLOTS 16384U

struct absence {
    struct buf key;
    struct cache_mark mark;
};

struct absences {
    struct inode_table *inodes;
    pthread_mutex_t lock; /* innermost */
    struct absence slots[N_SLOTS];
};

struct absences *absences_new(struct inode_table *inodes)
{
    struct absences *a = calloc(1, sizeof(*a));

    if (a == NULL)
        return NULL;
    a->inodes = inodes;
    pthread_mutex_init(&a->lock, NULL);
    return a;
}

void absences_free(struct absences *a)
{
    if (a == NULL)
        return;
    for (unsigned i = 0; i < N_SLOTS; i++)
        buf_fini(&a->slots[i].key);
    pthread_mutex_destroy(&a->lock);
    free(a);
}

static struct absence *lock_slot(struct absences *a, struct span key)
{
    pthread_mutex_lock(&a->lock);
    return &a->slots[hash_xxh3(key) % N_SLOTS];
}

void absences_put(struct absences *a, struct span key, const struct cache_mark *mark)
{
    struct absence *slot = lock_slot(a, key);

    buf_fini(&slot->key);
    buf_add_span(&slot->key, key);
    slot->mark = *mark;
    pthread_mutex_unlock(&a->lock);
}

void absences_drop(struct absences *a, struct span key)
{
    struct absence *slot = lock_slot(a, key);

    if (span_eq(buf_span(&slot->key), key))
        buf_fini(&slot->key);
    pthread_mutex_unlock(&a->lock);
}

bool absences_has(struct absences *a, struct span key)
{
    const struct absence *slot = lock_slot(a, key);
    bool has = span_eq(buf_span(&slot->key), key);
    struct cache_mark mark = slot->mark;

    pthread_mutex_unlock(&a->lock);
    return has && cache_mark_holds(a->inodes, &mark);
}
