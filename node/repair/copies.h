/*
 * copies.h - whether this node holds what its peers hold, as its comparisons have found
 * (docs/internals/repair.md, Missing copies). No I/O.
 */
#ifndef KVFS_NODE_REPAIR_COPIES_H
#define KVFS_NODE_REPAIR_COPIES_H

#include "common/ring/ring.h"

enum copies_state {
    COPIES_UNKNOWN,  /* no comparison has ended since this node may have missed writes */
    COPIES_COMPLETE, /* this node has all that the peer had when the last comparison began */
    COPIES_MISSING,  /* it lacks keys of the peer, and could not copy them */
    COPIES_FAILING,  /* the two differ, and repeatedly fail to list their keys */
};

/* This node's copies of the keys that it shares with one peer. Starts as {0}. */
struct peer_copies {
    enum copies_state state;
    uint64_t n_refusals; /* COMPLETE: replica_n_refusals() when that comparison began */
    uint64_t difference; /* COMPLETE: the XOR of the two root digests at that time */
    uint64_t n_missing;  /* MISSING */
    unsigned n_failures; /* of listings, since a comparison last ended */
};

void copies_note_complete(struct peer_copies *c, uint64_t n_refusals, uint64_t difference);
void copies_note_missing(struct peer_copies *c, uint64_t n_missing);
void copies_note_failure(struct peer_copies *c); /* the keys that differ could not be listed */
void copies_doubt(struct peer_copies *c);        /* this node may have missed writes */
const char *copies_state_name(enum copies_state state);

/* Estimates how many keys this node lacks. peers: by node number, n_peers of them. */
uint64_t copies_n_missing(const struct peer_copies *peers, unsigned n_peers,
                          const struct ring *ring);
/*
 * Sets needed[i] for each node without which a replica set of `self` has no majority, if `self`
 * does not count. voting: by node number.
 */
void copies_find_needed(const struct ring *ring, unsigned self, const bool *voting, bool *needed);

#endif
