/*
 * changes.h - what a node does to its own blocks, after one question to all members. For the thread
 * of sharder.h.
 *
 * Each call takes distinct references, blocks, and adds to *out. After an error it may be repeated.
 */
#ifndef KVFS_NODE_REPLICA_SHARDING_CHANGES_H
#define KVFS_NODE_REPLICA_SHARDING_CHANGES_H

#include "node/replica/sharding/holders.h"

struct outcome {
    unsigned n_changed;
    unsigned n_left; /* these must wait for other nodes */
    bool has_hope;   /* those are still collecting */
    uint64_t freed_len;
    struct err why; /* of an error, if there is more to say */
};

/* Replaces whole blocks by shards. Leaves damaged ones to the scrub. */
int change_to_shards(const struct asker *a, struct span refs, struct outcome *out);
/* Replaces shards by whole blocks. Leaves those that no member can complete. */
int change_to_whole(const struct asker *a, struct span refs, struct outcome *out);

/* These two take up to BLOCK_REFS_MAX. */

/* Pledges shards again, and makes whole blocks of those with too few holders. */
int check_shards(const struct asker *a, struct span refs, struct outcome *out);
/* Deletes the retired blocks that no shard needs. hurries: the others are to collect first. */
int release_retired(const struct asker *a, struct span refs, bool hurries, struct outcome *out);

#endif
