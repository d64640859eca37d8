/*
 * lease_value.h - what a mount stores under its lease's key (docs/internals/lock-protocol.md).
 * Pure.
 */
#ifndef KVFS_COMMON_LOCK_LEASE_VALUE_H
#define KVFS_COMMON_LOCK_LEASE_VALUE_H

#include "common/base/buf.h"

/* Periods in ticks. A tick is a fifteenth of the lease time: a second by default. */
#define LEASE_TICKS 15U
#define RENEW_TICKS 2U
#define USABLE_TICKS 9U  /* the rest is for writes under way, and for differences in clock rate */
#define REVOKE_TICKS 14U /* counted from when a renewal is seen, up to a tick after it */

static inline uint64_t lease_ticks_us(uint32_t lease_ms, unsigned n)
{
    return (uint64_t)lease_ms * 1000 * n / LEASE_TICKS;
}

#define WAIT_CHAINS_MAX 4000U /* keeps the value within INLINE_VALUE_MAX */

struct lease_value {
    uint32_t lease_ms;
    struct span chains; /* encoded; borrowed */
};

/* By wait id: the request `behind` waits, directly or not, for a lock of `waiter`'s owner. */
struct wait_chain {
    uint64_t waiter, behind;
};

void lease_value_encode(struct buf *out, struct lease_value v);
/* Never fails: a value that is cut short has no chains, or fewer, and may have lease_ms 0. */
struct lease_value lease_value_decode(struct span bytes);

/* Appends to encoded chains, unless the chain is there or WAIT_CHAINS_MAX are. */
void lease_chains_add(struct buf *chains, struct wait_chain chain);
bool lease_chains_next(struct cursor *chains, struct wait_chain *out); /* false at the end */

#endif
