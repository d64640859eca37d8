/*
 * expirer.h - finds the keys that this node should expire (docs/internals/registers.md, Expiry).
 * Its caller deletes them, so the simulation runs the same code.
 */
#ifndef KVFS_NODE_UPKEEP_EXPIRER_H
#define KVFS_NODE_UPKEEP_EXPIRER_H

#include "common/client/keys/expire.h"
#include "common/client/round/placement.h"
#include "node/replica/replica.h"

/* Passes over the due rows of the index, a page at a time. */
struct expiry_sweep {
    int64_t from_ns;  /* where the next pass begins: no earlier row needs it */
    struct buf pos;   /* the last row of the pass under way; empty: there is none */
    uint64_t rest_us; /* no pass begins before this monotonic time */
};

enum expirer_state {
    EXPIRER_WAITING, /* this node may not expire keys now */
    EXPIRER_BEHIND,  /* it is amid a sweep, or a key is long overdue */
    EXPIRER_CAUGHT_UP,
};

/* The caller sets the first four, which are borrowed, and zeroes the rest. */
struct expirer {
    struct replica *replica;
    const struct health *health;
    struct clock *clock;
    unsigned self;

    struct expire_batch batch;
    struct expiry_sweep own, overdue, doubtful;
    struct lineup lineup;
    struct buf rows;
    enum expirer_state state; /* as of the last step */
    int err;                  /* why the index could not be read the last time; else 0 */
    /* For any thread: */
    _Atomic uint64_t n_expired, n_failed;
    _Atomic int64_t oldest_ns; /* the expiry of the first overdue key; 0: there is none */
};

/*
 * Counts the results of the last batch, and fills e->batch anew. Unless that has no keys, pass it
 * to client_expire() before the next call. Returns the microseconds to pause then. Blocks on the
 * disk.
 */
uint64_t expirer_step(struct expirer *e, struct time_reading now);
void expirer_fini(struct expirer *e);

#endif
