/* dir_uses.c - one word for each directory, so that a request pays no more than a few loads. */
#include "node/replica/tables/dir_uses.h"

#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"

#define N_SLOTS (16U << 10)
#define TICK_US 65536U
#define TICK_BITS 20U /* they wrap after 19 hours */
#define TAG_BITS 12U

struct use {
    uint64_t dir : TAG_BITS, client : TAG_BITS;
    uint64_t tick : TICK_BITS, other_tick : TICK_BITS; /* of that client, and of any before; or 0 */
};

struct dir_uses {
    _Atomic(struct use) slots[N_SLOTS];
};

struct dir_uses *dir_uses_new(void)
{
    return calloc(1, sizeof(struct dir_uses));
}

void dir_uses_free(struct dir_uses *u)
{
    free(u);
}

static uint64_t tag_of(uint64_t hash)
{
    return hash >> (64 - TAG_BITS);
}

static uint64_t tick_of(uint64_t now_us)
{
    return now_us / TICK_US % (1U << TICK_BITS);
}

static uint64_t hash_on(uint64_t hash_of_parent, struct span name)
{
    return hash_fmix64(hash_of_parent ^ hash_xxh3(name));
}

/* Takes the first directory off a key. False: it has none. */
static bool take_dir(struct span *key, uint64_t *hash)
{
    const uint8_t *slash = key->len > 0 ? memchr(key->data, '/', key->len) : NULL;
    size_t len;

    if (slash == NULL)
        return false;
    len = (size_t)(slash + 1 - key->data);
    *hash = hash_on(*hash, span_of(key->data, len));
    *key = span_of(key->data + len, key->len - len);
    return true;
}

static uint64_t last_tick_of_others(struct use was, uint64_t hash, uint64_t holder)
{
    if (was.dir != tag_of(hash))
        return 0;
    return was.client == tag_of(holder) ? was.other_tick : was.tick;
}

void dir_uses_note(struct dir_uses *u, struct span key, uint64_t holder, uint64_t now_us)
{
    for (uint64_t hash = 0; take_dir(&key, &hash);) {
        _Atomic(struct use) *slot = &u->slots[hash % N_SLOTS];
        struct use was = atomic_load_explicit(slot, memory_order_relaxed);
        struct use is = {tag_of(hash), tag_of(holder), tick_of(now_us),
                         last_tick_of_others(was, hash, holder)};

        if (is.dir != was.dir || is.client != was.client || is.tick != was.tick)
            atomic_store_explicit(slot, is, memory_order_relaxed);
    }
}

uint64_t dir_uses_quiet_us(const struct dir_uses *u, struct span prefix, uint64_t holder,
                           uint64_t now_us)
{
    uint64_t hash = 0, tick;

    while (take_dir(&prefix, &hash))
        continue;
    tick = last_tick_of_others(u->slots[hash % N_SLOTS], hash, holder);
    return tick != 0 ? (tick_of(now_us) - tick) % (1U << TICK_BITS) * TICK_US : UINT64_MAX;
}
