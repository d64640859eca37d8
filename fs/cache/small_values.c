/* small_values.c - a direct-mapped table by inode. */
#include "fs/cache/small_values.h"

#include <pthread.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/limits.h"

#define N_SLOTS 128U  /* at most 8 MiB */
#define LEN_MIN 1024U /* a shorter value shares the packet of its record */

struct slot {
    uint64_t inode;
    struct small_value value;
};

struct small_values {
    pthread_mutex_t lock; /* guards the slots */
    struct slot slots[N_SLOTS];
};

static struct slot *slot_of(struct small_values *s, uint64_t inode)
{
    return &s->slots[hash_fmix64(inode) % N_SLOTS];
}

struct small_values *small_values_new(void)
{
    struct small_values *s = calloc(1, sizeof(*s));

    if (s != NULL)
        pthread_mutex_init(&s->lock, NULL);
    return s;
}

void small_values_free(struct small_values *s)
{
    if (s == NULL)
        return;
    for (unsigned i = 0; i < N_SLOTS; i++)
        pinned_unref(s->slots[i].value.bytes);
    pthread_mutex_destroy(&s->lock);
    free(s);
}

struct small_value small_values_get(struct small_values *s, uint64_t inode)
{
    const struct slot *slot = slot_of(s, inode);
    struct small_value value = {0};

    pthread_mutex_lock(&s->lock);
    if (slot->inode == inode)
        value = (struct small_value){slot->value.id, pinned_ref(slot->value.bytes)};
    pthread_mutex_unlock(&s->lock);
    return value;
}

void small_values_put(struct small_values *s, uint64_t inode, struct small_value value)
{
    struct slot *slot = slot_of(s, inode);
    struct pinned *evicted;
    struct value bytes;

    if (!pinned_bytes(value.bytes, &bytes) || bytes.len < LEN_MIN || bytes.len > INLINE_VALUE_MAX)
        return;
    pthread_mutex_lock(&s->lock);
    evicted = slot->value.bytes;
    *slot = (struct slot){inode, {value.id, pinned_ref(value.bytes)}};
    pthread_mutex_unlock(&s->lock);
    pinned_unref(evicted);
}
