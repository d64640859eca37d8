/* retained.c - a small table of open values. Readers share each through a reference count. */
#include "node/replica/tables/retained.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/list.h"

struct old_value {
    struct store_reader shared; /* reads item.large; closing it drops a reference */
    _Atomic unsigned refs;
    pthread_mutex_t read_lock;
    struct store_item item;
    uint64_t expiry_us; /* protected by the table's lock, as is `requested` */
    bool requested;
    struct ballot version;
    size_t key_len;
    uint8_t key[];
};

struct retained {
    struct clock *clock;
    uint64_t lease_us;
    struct sessions *sessions;
    pthread_mutex_t lock;
    struct old_value *values[RETAINED_MAX];
    _Atomic unsigned n; /* changed under the lock */
};

static int shared_read(struct store_reader *shared, void *out, size_t len, uint64_t offset)
{
    struct old_value *v = container_of(shared, struct old_value, shared);
    int err;

    pthread_mutex_lock(&v->read_lock);
    err = v->item.large->ops->read(v->item.large, out, len, offset);
    pthread_mutex_unlock(&v->read_lock);
    return err;
}

static void shared_close(struct store_reader *shared)
{
    struct old_value *v = container_of(shared, struct old_value, shared);

    if (atomic_fetch_sub(&v->refs, 1) > 1)
        return;
    store_item_fini(&v->item);
    pthread_mutex_destroy(&v->read_lock);
    free(v);
}

static const struct store_reader_ops shared_ops = {shared_read, shared_close};

uint64_t retained_id(struct ballot version)
{
    return hash_fmix64(version.counter ^ hash_fmix64(version.proposer)) | 1;
}

int retained_new(struct clock *clock, uint64_t lease_us, struct sessions *sessions,
                 struct retained **out)
{
    struct retained *t = calloc(1, sizeof(*t));

    if (t == NULL)
        return -ENOMEM;
    t->clock = clock;
    t->lease_us = lease_us;
    t->sessions = sessions;
    pthread_mutex_init(&t->lock, NULL);
    *out = t;
    return 0;
}

void retained_free(struct retained *t)
{
    if (t == NULL)
        return;
    retained_expire(t, DISK_FULL);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

/* Returns the table's reference, to be closed outside the lock. */
static struct store_reader *remove_locked(struct retained *t, unsigned i)
{
    struct old_value *v = t->values[i];

    t->values[i] = t->values[--t->n];
    return &v->shared;
}

static unsigned victim_locked(const struct retained *t)
{
    unsigned victim = 0;

    for (unsigned i = 1; i < t->n; i++) {
        const struct old_value *a = t->values[i], *b = t->values[victim];

        if (a->requested != b->requested ? b->requested : a->expiry_us < b->expiry_us)
            victim = i;
    }
    return victim;
}

void retained_add(struct retained *t, struct span key, struct ballot version,
                  struct store_item *item)
{
    struct old_value *v = calloc(1, sizeof(*v) + key.len);
    struct store_reader *evicted = NULL;

    if (v == NULL)
        return;
    v->shared = (struct store_reader){&shared_ops, item->large->size};
    v->refs = 1;
    pthread_mutex_init(&v->read_lock, NULL);
    v->item = *item;
    *item = STORE_ITEM_NONE;
    v->expiry_us = t->clock->mono_us(t->clock) + t->lease_us;
    v->version = version;
    v->key_len = key.len;
    memcpy(v->key, key.data, key.len);

    pthread_mutex_lock(&t->lock);
    if (t->n == RETAINED_MAX)
        evicted = remove_locked(t, victim_locked(t));
    t->values[t->n++] = v;
    pthread_mutex_unlock(&t->lock);
    store_reader_close(evicted);
}

int retained_get(struct retained *t, struct span key, struct ballot version, struct store_item *out)
{
    struct store_item item = STORE_ITEM_NONE;

    pthread_mutex_lock(&t->lock);
    for (unsigned i = 0; i < t->n && item.large == NULL; i++) {
        struct old_value *v = t->values[i];

        if (ballot_cmp(v->version, version) != 0 || !span_eq(span_of(v->key, v->key_len), key))
            continue;
        v->expiry_us = t->clock->mono_us(t->clock) + t->lease_us;
        v->requested = true;
        atomic_fetch_add(&v->refs, 1);
        item.large = &v->shared;
        buf_add_span(&item.record, buf_span(&v->item.record));
    }
    pthread_mutex_unlock(&t->lock);
    if (item.large == NULL)
        return -ENOENT;
    if (item.record.err < 0) {
        store_item_fini(&item);
        return -ENOMEM;
    }
    *out = item;
    return 0;
}

static bool has_expired(const struct retained *t, const struct old_value *v,
                        enum disk_pressure pressure)
{
    if (v->expiry_us > t->clock->mono_us(t->clock))
        return pressure >= (v->requested ? DISK_FULL : DISK_LOW);
    return pressure > DISK_OK || !sessions_may_hold(t->sessions, retained_id(v->version));
}

void retained_expire(struct retained *t, enum disk_pressure pressure)
{
    struct store_reader *expired[RETAINED_MAX];
    unsigned n = 0;

    pthread_mutex_lock(&t->lock);
    for (unsigned i = t->n; i-- > 0;)
        if (has_expired(t, t->values[i], pressure))
            expired[n++] = remove_locked(t, i);
    pthread_mutex_unlock(&t->lock);
    while (n > 0)
        store_reader_close(expired[--n]);
}

unsigned retained_count(const struct retained *t)
{
    return t->n;
}
