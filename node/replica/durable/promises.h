/*
 * promises.h - what this node has promised for each key, and the durable floor: all counters up to
 * it count as promised.
 *
 * Promises are in memory, in a table of fixed size; two keys that share a slot share a promise,
 * which only costs a retry. They do not survive a restart, and need not: no counter is promised or
 * accepted before a floor at or above it is durable, and after a start every key counts as promised
 * up to the floor. Lock order: a slot, then the floor.
 */
#ifndef KVFS_NODE_REPLICA_DURABLE_PROMISES_H
#define KVFS_NODE_REPLICA_DURABLE_PROMISES_H

#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/proto/ballot.h"
#include "node/store/store.h"

struct promises;

#define PROMISES_AHEAD_FACTOR_MAX 10U

/*
 * Reads the floor. ahead_us: how many counters to reserve beyond the one that is needed. After a
 * crash, dates are that much too late. A store that syncs slowly gets up to
 * PROMISES_AHEAD_FACTOR_MAX times as many. store and clock are borrowed.
 */
int promises_open(struct store *store, struct clock *clock, uint64_t ahead_us,
                  struct promises **out, struct err *err);
void promises_close(struct promises *p);

/*
 * Locks the key's slot, under which check-then-store of the key happens. Returns the slot's number,
 * for the calls below.
 */
unsigned promises_lock(struct promises *p, struct span key);
void promises_unlock(struct promises *p, unsigned slot);
/* Returns the key's slot without locking it. */
unsigned promises_slot(struct span key);
/* Locks several slots, which may repeat. Reorders the array, which unlocking takes as it is. */
void promises_lock_many(struct promises *p, unsigned *slots, unsigned n);
void promises_unlock_many(struct promises *p, const unsigned *slots, unsigned n);
/* Locks all slots: nobody checks or stores anything meanwhile. Rare. */
void promises_lock_all(struct promises *p);
void promises_unlock_all(struct promises *p);
/* Returns the highest ballot promised for a slot, which must be locked. */
struct ballot promises_get(const struct promises *p, unsigned slot);
/*
 * Raises the promise of a locked slot to b, unless it is higher already, after making the floor
 * cover b, durably. b.counter <= BALLOT_COUNTER_MAX. Blocks on the disk twice a second at most.
 */
int promises_raise(struct promises *p, unsigned slot, struct ballot b);
/*
 * The grace period of a locked slot's promise (docs/internals/registers.md, Contention), in
 * monotonic time. promises_raise() to that ballot or above ends it.
 */
uint64_t promises_grace_end_us(const struct promises *p, unsigned slot);
void promises_grant_grace(struct promises *p, unsigned slot, uint64_t end_us);

/* Raises the promise of every key to this counter, durably. All slots must be locked. */
int promises_raise_all(struct promises *p, uint64_t counter);
/* Lowers the floor to the highest promise, durably. All slots must be locked. */
int promises_release_unused(struct promises *p);
/* Refuses all ballots of earlier epochs. All slots must be locked, and the layout durable. */
void promises_enter_epoch(struct promises *p, uint32_t epoch);

/* Returns a counter at or above all that this node has promised or accepted. */
uint64_t promises_floor(const struct promises *p);

#endif
