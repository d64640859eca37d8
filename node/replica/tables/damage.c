/* damage.c - which keys of this node are known to be damaged. */
#include "node/replica/tables/damage.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/hash_table.h"
#include "common/base/list.h"

#define TELL_AGAIN_US 10000000u /* whoever was told first may have been too busy */

struct damaged_key {
    struct hash_link link; /* its hash stands for the key */
    uint64_t told_us;
    bool uncounted;
};

struct damage {
    _Atomic uint64_t n; /* read without the lock; all else under it */
    pthread_mutex_t lock;
    struct hash_table keys;
};

static struct damaged_key *key_of(struct hash_link *link)
{
    return link != NULL ? container_of(link, struct damaged_key, link) : NULL;
}

static struct damaged_key *find_locked(struct damage *d, struct span key)
{
    return key_of(hash_table_find(&d->keys, hash_xxh3(key), NULL));
}

int damage_new(struct damage **out)
{
    struct damage *d = calloc(1, sizeof(*d));

    if (d == NULL)
        return -ENOMEM;
    pthread_mutex_init(&d->lock, NULL);
    *out = d;
    return 0;
}

void damage_free(struct damage *d)
{
    if (d == NULL)
        return;
    for (struct hash_link *l = hash_table_next(&d->keys, NULL), *next; l != NULL; l = next) {
        next = hash_table_next(&d->keys, l);
        free(key_of(l));
    }
    hash_table_fini(&d->keys);
    pthread_mutex_destroy(&d->lock);
    free(d);
}

bool damage_has(struct damage *d, struct span key)
{
    bool has;

    if (atomic_load(&d->n) == 0)
        return false;
    pthread_mutex_lock(&d->lock);
    has = find_locked(d, key) != NULL;
    pthread_mutex_unlock(&d->lock);
    return has;
}

static int add_locked(struct damage *d, struct span key, uint64_t now_us)
{
    struct damaged_key *k = find_locked(d, key);

    if (k != NULL && now_us - k->told_us < TELL_AGAIN_US)
        return 0;
    if (k == NULL) {
        if (atomic_load(&d->n) >= DAMAGE_MAX)
            return -ENOSPC;
        k = calloc(1, sizeof(*k));
        if (k == NULL)
            return -ENOMEM;
        hash_table_add(&d->keys, &k->link, hash_xxh3(key));
        atomic_fetch_add(&d->n, 1);
    }
    k->told_us = now_us;
    return 1;
}

int damage_add(struct damage *d, struct span key, uint64_t now_us)
{
    int ret;

    pthread_mutex_lock(&d->lock);
    ret = add_locked(d, key, now_us);
    pthread_mutex_unlock(&d->lock);
    return ret;
}

void damage_remove(struct damage *d, struct span key)
{
    struct damaged_key *k;

    if (atomic_load(&d->n) == 0)
        return;
    pthread_mutex_lock(&d->lock);
    k = find_locked(d, key);
    if (k != NULL) {
        hash_table_remove(&d->keys, &k->link);
        atomic_fetch_sub(&d->n, 1);
        free(k);
    }
    pthread_mutex_unlock(&d->lock);
}

uint64_t damage_n(const struct damage *d)
{
    return atomic_load(&d->n);
}

void damage_uncount(struct damage *d, struct span key)
{
    struct damaged_key *k;

    pthread_mutex_lock(&d->lock);
    k = find_locked(d, key);
    if (k != NULL)
        k->uncounted = true;
    pthread_mutex_unlock(&d->lock);
}

bool damage_uncounted(struct damage *d, struct span key)
{
    struct damaged_key *k;
    bool uncounted;

    pthread_mutex_lock(&d->lock);
    k = find_locked(d, key);
    uncounted = k != NULL && k->uncounted;
    pthread_mutex_unlock(&d->lock);
    return uncounted;
}

void damage_recount(struct damage *d)
{
    pthread_mutex_lock(&d->lock);
    for (struct hash_link *l = NULL; (l = hash_table_next(&d->keys, l)) != NULL;)
        key_of(l)->uncounted = false;
    pthread_mutex_unlock(&d->lock);
}
