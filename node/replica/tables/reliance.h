/*
 * reliance.h - until when readers may cache that nothing is inherited from a directory
 * (docs/internals/names.md, Inheritance). Keys share slots, which only makes a writer wait. Any
 * thread.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_RELIANCE_H
#define KVFS_NODE_REPLICA_TABLES_RELIANCE_H

#include <stdatomic.h>

#include "common/base/clock.h"
#include "common/base/hash.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/message.h"

#define RELIANCE_SLOTS 16384U

struct reliance {
    _Atomic uint64_t until_us[RELIANCE_SLOTS];
};

/* Call before loading the record: then the reader sees a write, or the writer sees this. */
static inline void reliance_note(struct reliance *r, struct clock *clock, const struct message *m)
{
    if (message_relies(m) && key_is_marker(m->key))
        r->until_us[hash_xxh3(m->key) % RELIANCE_SLOTS] = clock->mono_us(clock) + RELIANCE_US;
}

static inline uint64_t reliance_left_us(const struct reliance *r, struct clock *clock,
                                        struct span key)
{
    uint64_t until_us = key_is_marker(key) ? r->until_us[hash_xxh3(key) % RELIANCE_SLOTS] : 0;
    uint64_t now_us = until_us > 0 ? clock->mono_us(clock) : 0;

    return until_us > now_us ? until_us - now_us : 0;
}

#endif
