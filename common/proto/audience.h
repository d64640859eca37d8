/*
 * audience.h - the mounts that must hear of a version of a lock register at once
 * (docs/internals/lock-protocol.md). Each mount has one of 64 *slots*, and an *audience* is a mask
 * of them. It is only a hint: a wrong one delays a waiter.
 */
#ifndef KVFS_COMMON_PROTO_AUDIENCE_H
#define KVFS_COMMON_PROTO_AUDIENCE_H

#include "common/base/hash.h"
#include "common/proto/record.h"

#define AUDIENCE_SLOTS 64U /* numbered from 1 */
#define AUDIENCE_UNKNOWN UINT64_C(0)

static inline unsigned audience_slot_of(uint64_t lease)
{
    return 1 + (unsigned)(hash_fmix64(lease) % AUDIENCE_SLOTS);
}

static inline uint64_t audience_of_slot(unsigned slot)
{
    return UINT64_C(1) << (slot - 1);
}

/* Mounts of 0.6.0 carry both fields along while seq advances, which voids the audience. */
static inline uint64_t record_audience(const struct record *rec)
{
    return (uint64_t)rec->mtime_ns == rec->seq ? rec->rdev : AUDIENCE_UNKNOWN;
}

static inline void record_set_audience(struct record *next, const struct record *cur,
                                       uint64_t audience)
{
    next->rdev = audience;
    next->mtime_ns = (int64_t)(cur->seq + 1);
}

#endif
