/*
 * scrub.h - the task that walks over this node's store: once to count the digests, and then again
 * and again, slowly, to verify what nobody reads.
 */
#ifndef KVFS_NODE_UPKEEP_SCRUB_H
#define KVFS_NODE_UPKEEP_SCRUB_H

#include "common/base/bg_task.h"
#include "node/replica/replica.h"

/* All callbacks run within a step, must not block for long, and get arg. */
struct scrub_opts {
    struct replica *replica; /* borrowed */
    struct clock *clock;     /* borrowed */
    uint64_t period_us;      /* of one pass */
    void (*on_indexed)(void *arg);
    uint64_t (*old_counter)(void *arg); /* the present one, for replica_scrub() */
    scrub_tombstone_fn *on_tombstone;
    void *arg;
};

struct scrub_progress {
    uint64_t n_passes;        /* completed */
    uint64_t last_us;         /* wall clock: when the last one ended; 0: none yet */
    uint64_t n_keys, n_bytes; /* verified since the start */
    uint64_t n_damaged;       /* found since the start */
};

/* The caller sets opts, and zeroes the rest. */
struct scrub {
    struct scrub_opts opts;
    _Atomic bool indexed; /* any thread may clear it: the next step counts the digests anew */
    _Atomic uint64_t n_passes, last_us, n_keys, n_bytes, n_damaged;

    /* Of the pass under way: */
    struct buf pos;
    uint64_t begun_us, pass_bytes;
    uint64_t size; /* of the whole store, by the last pass; 0: this is the first */
    bool failing;  /* logged already */
};

/* Counts the digests, or verifies the next part of the store. Blocks on the disk. */
int scrub_step(struct scrub *s, struct bg_step *step);
struct scrub_progress scrub_progress(const struct scrub *s); /* any thread */
void scrub_fini(struct scrub *s);

#endif
