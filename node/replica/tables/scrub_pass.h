/*
 * scrub_pass.h - the state of one pass of replica_scrub(): where it is, which snapshots it covers,
 * and which blocks it has verified. Not thread-safe.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_SCRUB_PASS_H
#define KVFS_NODE_REPLICA_TABLES_SCRUB_PASS_H

#include "node/replica/tables/verified.h"
#include "node/store/store.h"

/* {0} is a new pass. After a restart, the owner may restore the first three fields, or only pos. */
struct scrub_pass {
    struct buf pos; /* opaque; empty before the first step */
    bool is_bounded;
    uint64_t last_snapshot; /* if bounded: higher numbers are left to the next pass */
    struct verified verified;
};

void scrub_pass_fini(struct scrub_pass *p); /* leaves {0} */

/* --- for the replica -------------------------------------------------------------------------- */

/*
 * Bounds the pass by the store's newest snapshot, unless it has a bound. Moves the iterator, and
 * blocks on one seek for each snapshot. 0, -ENOMEM or the store's error.
 */
int scrub_pass_bound(struct scrub_pass *p, struct store *s, struct store_iter *it);
/* If the iterator is at a snapshot beyond the bound, seeks past all snapshots. Blocks for that. */
void scrub_pass_skip_later(const struct scrub_pass *p, struct store *s, struct store_iter *it);

#endif
