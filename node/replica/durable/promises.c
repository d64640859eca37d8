/*
 * promises.c - what this node has promised for each key, and the durable floor: all counters up to
 * it count as promised.
 */
#include "node/replica/durable/promises.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/proto/key_class.h"
#include "common/base/minmax.h"

#define N_SLOTS (64u << 10)
#define N_STRIPES 1024u
#define SYNCS_PER_RESERVE 16u /* the reserve lasts as long as this many syncs, if it may */

_Static_assert(N_SLOTS % N_STRIPES == 0, "a slot belongs to one stripe");

struct promises {
    struct store *store;
    struct clock *clock;
    uint64_t least_ahead_us;
    _Atomic uint64_t ahead_us; /* changed under floor_lock */
    struct ballot base;     /* the floor at the start; read under any stripe, changed under all */
    _Atomic uint64_t floor; /* durable; changed under floor_lock */
    pthread_mutex_t floor_lock;
    pthread_mutex_t stripes[N_STRIPES];
    /* Each is guarded by its stripe. Where base is higher, base counts. */
    struct ballot slots[N_SLOTS];
    uint64_t grace_ends_us[N_SLOTS];
};

static int floor_read(struct store *store, uint64_t *out, struct err *err)
{
    struct buf text = {0};
    int ret = store->ops->state_get(store, "floor", &text);
    struct cursor c = cursor_of(buf_span(&text));

    if (ret == -ENOENT) {
        *out = 0;
        ret = 0;
    } else if (ret < 0) {
        err_set(err, ret, "cannot read the floor of promises: %s", strerror(-ret));
    } else {
        uint64_t floor = cursor_u64(&c);

        if (c.err < 0 || cursor_left(&c) > 0)
            ret = err_set(err, -EBADMSG, "the floor of promises is damaged: %zu bytes", text.len);
        else
            *out = floor;
    }
    buf_fini(&text);
    return ret;
}

int promises_open(struct store *store, struct clock *clock, uint64_t ahead_us,
                  struct promises **out, struct err *err)
{
    struct promises *p;
    uint64_t floor = 0;
    int ret = floor_read(store, &floor, err);

    if (ret < 0)
        return ret;
    p = calloc(1, sizeof(*p));
    if (p == NULL)
        return err_set(err, -ENOMEM, "no memory for the table of promises");
    p->store = store;
    p->clock = clock;
    p->least_ahead_us = ahead_us;
    p->ahead_us = ahead_us;
    p->floor = floor;
    p->base = (struct ballot){floor, BALLOT_PROPOSER_MAX, 0};
    pthread_mutex_init(&p->floor_lock, NULL);
    for (unsigned i = 0; i < N_STRIPES; i++)
        pthread_mutex_init(&p->stripes[i], NULL);
    *out = p;
    return 0;
}

void promises_close(struct promises *p)
{
    if (p == NULL)
        return;
    for (unsigned i = 0; i < N_STRIPES; i++)
        pthread_mutex_destroy(&p->stripes[i]);
    pthread_mutex_destroy(&p->floor_lock);
    free(p);
}

static unsigned slot_of_home(uint64_t group)
{
    return (unsigned)(hash_fmix64(group) % N_SLOTS);
}

unsigned promises_slot(struct span key)
{
    struct trash_place place;

    /* An entry is stored with the write of its key. That may be a home, whose key is unknown. */
    if (key_trash_place(key, &place))
        return place.group == 0 ? promises_slot(place.name) : slot_of_home(place.group);
    if (key_class_of(key) == KEY_HOME)
        return slot_of_home(key_number(key));
    return (unsigned)(hash_fmix64(hash_fnv1a(key)) % N_SLOTS);
}

unsigned promises_lock(struct promises *p, struct span key)
{
    unsigned slot = promises_slot(key);

    pthread_mutex_lock(&p->stripes[slot % N_STRIPES]);
    return slot;
}

void promises_unlock(struct promises *p, unsigned slot)
{
    pthread_mutex_unlock(&p->stripes[slot % N_STRIPES]);
}

static int compare_stripes(const void *a, const void *b)
{
    return (int)(*(const unsigned *)a % N_STRIPES) - (int)(*(const unsigned *)b % N_STRIPES);
}

void promises_lock_many(struct promises *p, unsigned *slots, unsigned n)
{
    qsort(slots, n, sizeof(*slots), compare_stripes); /* the order of promises_lock_all() */
    for (unsigned i = 0; i < n; i++)
        if (i == 0 || compare_stripes(&slots[i - 1], &slots[i]) != 0)
            pthread_mutex_lock(&p->stripes[slots[i] % N_STRIPES]);
}

void promises_unlock_many(struct promises *p, const unsigned *slots, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        if (i == 0 || compare_stripes(&slots[i - 1], &slots[i]) != 0)
            promises_unlock(p, slots[i]);
}

void promises_lock_all(struct promises *p)
{
    for (unsigned i = 0; i < N_STRIPES; i++)
        pthread_mutex_lock(&p->stripes[i]);
}

void promises_unlock_all(struct promises *p)
{
    for (unsigned i = 0; i < N_STRIPES; i++)
        pthread_mutex_unlock(&p->stripes[i]);
}

/* A promise carries over into later epochs: HTTP dates need the counters of a key to rise. */
static struct ballot in_current_epoch(const struct promises *p, struct ballot b)
{
    b.epoch = p->base.epoch;
    return b;
}

struct ballot promises_get(const struct promises *p, unsigned slot)
{
    return ballot_max(in_current_epoch(p, p->slots[slot]), p->base);
}

static int floor_write_locked(struct promises *p, uint64_t floor)
{
    uint64_t began_us = p->clock->mono_us(p->clock), wanted_us;
    struct buf text = {0};
    int err;

    buf_u64(&text, floor);
    err = text.err;
    if (err == 0)
        err = p->store->ops->state_put(p->store, "floor", buf_span(&text));
    if (err == 0)
        atomic_store(&p->floor, floor);
    wanted_us = (p->clock->mono_us(p->clock) - began_us) * SYNCS_PER_RESERVE;
    p->ahead_us = min_u64(max_u64(wanted_us, p->least_ahead_us),
                          p->least_ahead_us * PROMISES_AHEAD_FACTOR_MAX);
    buf_fini(&text);
    return err;
}

/*
 * Makes the floor reach counter. It is raised early, when half of the reserve is used up: whoever
 * notices first does it while all others go on, so that few requests wait for the sync.
 */
static int floor_cover(struct promises *p, uint64_t counter)
{
    uint64_t floor = atomic_load(&p->floor);
    bool needed = counter > floor;
    int err = 0;

    if (!needed && floor - counter >= p->ahead_us / 2)
        return 0;
    if (needed)
        pthread_mutex_lock(&p->floor_lock);
    else if (pthread_mutex_trylock(&p->floor_lock) != 0)
        return 0;
    floor = atomic_load(&p->floor);
    if (counter > floor || floor - counter < p->ahead_us / 2) {
        floor = counter;
        if (p->ahead_us <= BALLOT_COUNTER_MAX - counter)
            floor += p->ahead_us;
        err = floor_write_locked(p, floor);
    }
    pthread_mutex_unlock(&p->floor_lock);
    return needed ? err : 0;
}

int promises_raise(struct promises *p, unsigned slot, struct ballot b)
{
    int err;

    assert(b.counter <= BALLOT_COUNTER_MAX);
    err = floor_cover(p, b.counter);
    b = in_current_epoch(p, b);
    if (err == 0 && ballot_cmp(b, promises_get(p, slot)) >= 0) {
        p->slots[slot] = b;
        p->grace_ends_us[slot] = 0;
    }
    return err;
}

uint64_t promises_grace_end_us(const struct promises *p, unsigned slot)
{
    return p->grace_ends_us[slot];
}

void promises_grant_grace(struct promises *p, unsigned slot, uint64_t end_us)
{
    p->grace_ends_us[slot] = end_us;
}

int promises_raise_all(struct promises *p, uint64_t counter)
{
    int err = 0;

    assert(counter <= BALLOT_COUNTER_MAX);
    pthread_mutex_lock(&p->floor_lock);
    if (counter > atomic_load(&p->floor))
        err = floor_write_locked(p, counter);
    pthread_mutex_unlock(&p->floor_lock);
    if (err == 0 && counter > p->base.counter)
        p->base.counter = counter;
    return err;
}

int promises_release_unused(struct promises *p)
{
    uint64_t highest = p->base.counter;
    int err = 0;

    for (unsigned i = 0; i < N_SLOTS; i++)
        highest = max_u64(highest, p->slots[i].counter);
    pthread_mutex_lock(&p->floor_lock);
    if (highest < atomic_load(&p->floor))
        err = floor_write_locked(p, highest);
    pthread_mutex_unlock(&p->floor_lock);
    return err;
}

void promises_enter_epoch(struct promises *p, uint32_t epoch)
{
    p->base.epoch = epoch;
}

uint64_t promises_floor(const struct promises *p)
{
    return atomic_load(&p->floor);
}
