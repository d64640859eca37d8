/*
 * session_tag.h - what a mount's HELLO says about its session (docs/internals/registers.md,
 * Leases). It takes the place of a node's incarnation.
 */
#ifndef KVFS_COMMON_PROTO_SESSION_TAG_H
#define KVFS_COMMON_PROTO_SESSION_TAG_H

#include "common/proto/block.h"

/* A client renews its leases once in each tick of its monotonic clock. */
#define LEASE_TICKS 5U /* in one lease time */
#define LEASE_TICK_MS (BLOCK_LEASE_MS / LEASE_TICKS)

/* The low byte of a tag is the tick, or this. The other bits identify the session; 0: none. */
#define SESSION_ENDED UINT64_C(0xff)

static inline uint64_t session_id(uint64_t tag)
{
    return tag & ~SESSION_ENDED;
}

static inline uint64_t session_tick(uint64_t tag)
{
    return tag & SESSION_ENDED;
}

static inline uint64_t session_tag(uint64_t id, uint64_t mono_us)
{
    return session_id(id) | mono_us / 1000 / LEASE_TICK_MS % SESSION_ENDED;
}

#endif
