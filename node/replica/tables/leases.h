/*
 * leases.h - what keeps a block, and the tree below it, from being collected when no record names
 * it: a lease for some time, or a pin for one request. Also the marks of the running collection
 * cycle (collector.h), because both act as its write barrier.
 *
 * A request pins blocks first, and then looks them up. The collector tests marks and drops blocks
 * in one critical section. So a block that is found after it was pinned stays.
 *
 * In memory only. Any thread; a call may wait for one blocks_drop(). Nothing here fails:
 * if a lease or mark cannot be recorded, collection is postponed instead.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_LEASES_H
#define KVFS_NODE_REPLICA_TABLES_LEASES_H

#include "common/base/clock.h"
#include "common/base/list.h"
#include "node/replica/tables/sessions.h"
#include "node/store/store.h"

struct leases;

/*
 * Returns a hash of the block's name, never 0. Up to 64 consecutive blocks of a series differ only
 * in its low 6 bits.
 */
uint64_t block_id(struct block_ref ref);

/*
 * No cycle begins within grace_us, while clients renew the leases that a restart has lost. Borrows
 * sessions, which learn what is staged, committed and held, and may extend any lease.
 */
int leases_new(struct clock *clock, uint64_t lease_us, uint64_t grace_us, struct sessions *sessions,
               struct leases **out);
void leases_free(struct leases *l); /* accepts NULL */

struct pin {
    struct list link;
    struct span refs;
};
/* Borrows pin and refs, an array of references, until leases_unpin(). */
void leases_pin(struct leases *l, struct pin *pin, struct span refs);
void leases_unpin(struct leases *l, struct pin *pin);

/* Leases new blocks, children first. The lease of a parent replaces those of staged children. */
void leases_stage(struct leases *l, const struct block *blocks, unsigned n);
/* A record names this root now: neither it nor its pieces (pieces.h) count as staged any more. */
void leases_commit(struct leases *l, struct block_ref root);
/* Leases a root that a record no longer names. */
void leases_retire(struct leases *l, struct block_ref root);
/* Grants or renews a lease for a client. */
void leases_hold(struct leases *l, struct block_ref ref);
/* There may be garbage that no lease stands for: makes a cycle due within a lease time. */
void leases_collect_later(struct leases *l);
void leases_collect_now(struct leases *l); /* but not before the grace after a start has ended */
size_t leases_count(struct leases *l);

/* --- for the collector ------------------------------------------------------------------------ */

/* Which leases end early. Those of staged blocks never end before their time. */
enum disk_pressure {
    DISK_OK,
    DISK_LOW,  /* those that no client has asked for, and all that were only extended */
    DISK_FULL, /* the others too, and the grace */
};

void leases_expire(struct leases *l, enum disk_pressure pressure);
bool leases_want_cycle(struct leases *l); /* there may be garbage */
/* Marks what is leased or pinned, now and until the cycle ends. False: no cycle is due. */
bool leases_begin_cycle(struct leases *l);
void leases_end_cycle(struct leases *l);
void leases_mark(struct leases *l, struct span refs);
/*
 * Drops the unmarked ones of n blocks of one level, and moves the others to the front of refs.
 * Returns how many remain, -ENOMEM if a mark was lost, or the store's error.
 */
int leases_sweep(struct leases *l, struct store *s, struct block_ref *refs, unsigned n);

#endif
