/* known_dirs.c - a direct-mapped table. It compares whole keys, since users can make collisions. */
#include "common/client/names/known_dirs.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"

#define N_SLOTS 4096U

struct slot {
    struct buf dir;
    uint64_t generation;
};

struct known_dirs {
    pthread_mutex_t lock;
    struct slot slots[N_SLOTS];
};

struct known_dirs *known_dirs_new(void)
{
    struct known_dirs *k = calloc(1, sizeof(*k));

    if (k != NULL)
        pthread_mutex_init(&k->lock, NULL);
    return k;
}

void known_dirs_free(struct known_dirs *k)
{
    if (k == NULL)
        return;
    for (unsigned i = 0; i < N_SLOTS; i++)
        buf_fini(&k->slots[i].dir);
    pthread_mutex_destroy(&k->lock);
    free(k);
}

uint64_t known_dirs_generation(const struct health *h)
{
    return (uint64_t)health_layout(h)->epoch << 32U | health_n_new_stores(h);
}

void known_dirs_add(struct known_dirs *k, struct span dir, uint64_t generation)
{
    struct slot *s = &k->slots[hash_xxh3(dir) % N_SLOTS];

    pthread_mutex_lock(&k->lock);
    if (buf_set(&s->dir, dir) < 0)
        buf_fini(&s->dir);
    s->generation = generation;
    pthread_mutex_unlock(&k->lock);
}

bool known_dirs_has(struct known_dirs *k, struct span dir, uint64_t generation)
{
    const struct slot *s = &k->slots[hash_xxh3(dir) % N_SLOTS];
    bool has;

    pthread_mutex_lock(&k->lock);
    has = s->generation == generation && span_eq(buf_span(&s->dir), dir);
    pthread_mutex_unlock(&k->lock);
    return has;
}

bool known_dirs_had(struct known_dirs *k, struct span dir)
{
    const struct slot *s = &k->slots[hash_xxh3(dir) % N_SLOTS];
    bool had;

    pthread_mutex_lock(&k->lock);
    had = span_eq(buf_span(&s->dir), dir);
    pthread_mutex_unlock(&k->lock);
    return had;
}
