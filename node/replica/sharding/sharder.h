/*
 * sharder.h - the background task of parity. It follows the setting, replaces settled blocks by
 * shards, checks those after a change of the members, and releases retired blocks. While nothing
 * changes it reads and sends nothing.
 *
 * It is one thread, so a check comes after all that was decided on earlier responses.
 */
#ifndef KVFS_NODE_REPLICA_SHARDING_SHARDER_H
#define KVFS_NODE_REPLICA_SHARDING_SHARDER_H

#include "common/base/bg_task.h"
#include "node/replica/collector.h"
#include "node/replica/sharding/holders.h"

/* The passes over one kind of blocks. */
struct walk {
    enum { WALK_RESTS, WALK_RUNS, WALK_HAS_LEFTOVERS } state;
    uint64_t cause;           /* a digest of what calls for a pass, as the last one began */
    uint64_t serving, served; /* as in struct pass_request */
    unsigned n_tries;         /* passes since the cause has changed */
    unsigned n_failures;      /* steps in a row */
    unsigned n_left;
    bool has_stepped;            /* in this step of the task */
    uint64_t wasted_us;          /* of this pass, on what was left */
    uint64_t pause_us, retry_us; /* until then nothing happens; leftovers wait */
    int err;
    struct err why;
};

/* The owner sets `asker`, and zeroes the rest. */
struct sharder {
    struct asker asker;
    struct pass_request request;

    struct ballot own_version; /* of the setting in this store, at the last read */
    uint64_t n_asked;          /* requests for a pass, likewise */
    uint64_t queued_setting;   /* which the store's queue follows */

    struct walk review, release, shard;
    struct block_ref reviewed, released; /* the positions of those */
    struct queue_place sharded;
    uint64_t reviewed_digest; /* in which the review has begun; 0: it proves nothing */
    uint64_t ripe_s;          /* when the next pack is due; 0: there is none */
    enum { PACE_NORMAL, PACE_URGENT, PACE_LAST_URGENT } pace;

    struct collection vetting;
    /* For a full disk, a pass of the release begins by making the others collect. */
    enum { HURRY_NONE, HURRY_IS_DUE, HURRY_GOES_ON, HURRY_IS_DONE } hurry;
    uint64_t kept_len; /* of what was retired when that pass began */
};

int sharder_step(struct sharder *s, struct bg_step *step); /* blocks on the disk and the cluster */

#endif
