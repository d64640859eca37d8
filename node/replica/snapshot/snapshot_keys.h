/*
 * snapshot_keys.h - what a node does by itself about the snapshots' keys in its store. These calls
 * block on the disk for a short step each, on one thread.
 */
#ifndef KVFS_NODE_REPLICA_SNAPSHOT_SNAPSHOT_KEYS_H
#define KVFS_NODE_REPLICA_SNAPSHOT_SNAPSHOT_KEYS_H

#include "common/base/id_map.h"
#include "common/proto/snapshot/catalog.h"
#include "node/replica/replica.h"

/* Returns 1 if the store has a key of any snapshot, else 0; or -errno. */
int replica_has_snapshots(struct replica *r);
/*
 * Erases some keys of the snapshots that are dead by a chosen catalog, however old. It leaves no
 * tombstones: replica_opts.is_dead_key keeps repair from bringing a key back. Returns how many, or
 * -errno. *pos is where a pass has come to; it starts empty, and is so again at the end.
 */
int replica_erase_snapshots(struct replica *r, const struct catalog *c, struct buf *pos);

/* A pass that counts the bytes which deleting snapshots would free. */
struct space_survey {
    /* The caller sets this, and zeroes the rest. Later snapshots could keep a pass from ending. */
    uint64_t last_number;
    enum { SPACE_OF_LIVE, SPACE_OF_SNAPSHOTS } phase;
    uint64_t n_bytes;   /* for all of them, so far; a block below a root counts as full */
    struct id_map sole; /* likewise for each alone, by its number */
    struct buf pos;
    uint64_t number;   /* of the snapshot at pos */
    struct buf unread; /* references of its index blocks */
    /* Of blocks, 64 to a slot: */
    struct id_map seen;   /* in a snapshot */
    struct id_map shared; /* in a live key, or in two snapshots */
    struct id_map first;  /* the number of the snapshot that has the slot's blocks first */
};
/* Returns 1 when n_bytes is final, 0 if there is more to do, or -errno. */
int replica_measure_snapshots(struct replica *r, struct space_survey *t);
void space_survey_fini(struct space_survey *t); /* leaves {0} */

#endif
