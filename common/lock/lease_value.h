/*
 * lease_value.h - what a mount stores under its lease's key (docs/internals/lock-protocol.md).
 * Pure.
 */
#ifndef KVFS_COMMON_LOCK_LEASE_VALUE_H
#define KVFS_COMMON_LOCK_LEASE_VALUE_H

#include "common/base/buf.h"

#define WAIT_CHAINS_MAX 4000U /* keeps the value within INLINE_VALUE_MAX */

struct lease_value {
    uint32_t lease_ms;
    struct span chains; /* encoded; borrowed */
};

/* By ticket: the request `behind` waits, directly or not, for a lock of `waiter`'s owner. */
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
