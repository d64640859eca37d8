/*
 * scrub.h - the task that walks over this node's store: once to count the digests, and then again
 * and again, slowly, to verify what nobody reads. A restart resumes the pass under way.
 *
 * Snapshots sort before the live keys, so a pass covers only those that existed at its start. Keys
 * with rising names may arrive faster than it reads. So once it has read more than the store holds,
 * it speeds up by the cube of that ratio, and all further pauses add up to half a period.
 */
#ifndef KVFS_NODE_UPKEEP_SCRUB_H
#define KVFS_NODE_UPKEEP_SCRUB_H

#include "common/base/bg_task.h"
#include "node/replica/replica.h"
#include "node/replica/tables/pass_request.h"

/* All callbacks run within a step, must not block for long, and get arg. */
struct scrub_opts {
    struct replica *replica; /* borrowed */
    struct clock *clock;     /* borrowed */
    uint64_t period_us;      /* of one pass */
    struct store *store;     /* the replica's; keeps the progress */
    bool in_bursts;          /* finishes each pass early, so that the disk can sleep afterwards */
    void (*on_indexed)(void *arg);
    uint64_t (*old_counter)(void *arg); /* the present one, for replica_scrub() */
    scrub_tombstone_fn *on_tombstone;
    void *arg;
};

struct scrub_progress {
    uint64_t n_passes;        /* completed since the start */
    uint64_t last_us;         /* wall clock: when the last one ended; 0: none yet */
    uint64_t n_keys, n_bytes; /* verified since the start */
    uint64_t n_damaged;       /* found since the start */
    uint64_t age_us;          /* since last_us, or else since the first pass began */
    uint64_t period_us;
};

/* The caller sets opts, and zeroes the rest. */
struct scrub {
    struct scrub_opts opts;
    _Atomic bool indexed; /* any thread may clear it: the next step counts the digests anew */
    _Atomic uint64_t n_passes, last_us, n_keys, n_bytes, n_damaged;
    struct pass_request request; /* restarts the pass, which then hardly pauses */
    uint64_t first_us; /* wall clock: when the first pass over this store began */
    uint64_t saved_us; /* when the progress was last stored */

    /* Of the pass under way: */
    struct scrub_pass pass;
    bool has_saved_bound;
    uint64_t due_us; /* when the next begins; 0 if this one was resumed */
    uint64_t pass_bytes;
    uint64_t size; /* of the whole store, by the last pass; 0: there was none */
    bool failing;  /* logged already */
};

/* These two block on the disk. A failure only repeats some work. */
void scrub_load(struct scrub *s); /* before the first step */
void scrub_save(struct scrub *s); /* after the last one */
/* Counts the digests, or verifies the next part of the store. Blocks on the disk. */
int scrub_step(struct scrub *s, struct bg_step *step);
struct scrub_progress scrub_progress(const struct scrub *s); /* any thread */
void scrub_fini(struct scrub *s);

#endif
