/*
 * digests.h - what this node holds of the keys that it shares with each other node, in a few bytes.
 * A hash tree like Merkle's, but with XOR of hashes, so that a write changes it in place; it serves
 * anti-entropy as in Dynamo (2007).
 *
 * Each peer has a table of DIGEST_BUCKETS words. The word of a bucket is the XOR of digest_of(key,
 * version) over its keys, tombstones included. Groups are the XOR of 64 buckets, the root that of
 * all groups. The bucket of a key depends on its hash alone, not on the peer. Any thread; never
 * blocks.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_DIGESTS_H
#define KVFS_NODE_REPLICA_TABLES_DIGESTS_H

#include "common/proto/ballot.h"
#include "common/proto/message.h"
#include "common/ring/ring.h"

struct digests;

int digests_new(const struct ring *ring, unsigned self, struct digests **out); /* all empty */
void digests_free(struct digests *d);
/* Both must be of the same ring and node, and nobody may change them meanwhile. */
void digests_copy(struct digests *to, const struct digests *from);
/* Takes both, and returns digests equal to fresh. old, or NULL, stays readable while they live. */
struct digests *digests_replace(struct digests *old, struct digests *fresh);
const struct ring *digests_ring(const struct digests *d);

unsigned digest_bucket(struct span key);

/* Counts a change of this node's record of the key; version none: it was, or is now, not there. */
void digests_change(struct digests *d, struct span key, struct ballot from, struct ballot to);

/* The keys by state. They are counted with the digests, and are exact when those are. */
enum key_state { KEY_ABSENT, KEY_LIVE, KEY_TOMBSTONE, N_KEY_STATES };
void digests_tally(struct digests *d, enum key_state from, enum key_state to);
uint64_t digests_n_keys(const struct digests *d, enum key_state state);

/* Both return 0 if nothing is shared with that node. */
uint64_t digests_root(const struct digests *d, unsigned peer);
uint64_t digests_group(const struct digests *d, unsigned peer, unsigned group);
/* Fills out with the digests of a group's buckets, or of all groups (MESSAGE_GROUP_NONE). */
void digests_get(const struct digests *d, unsigned peer, unsigned group,
                 uint64_t out[DIGEST_GROUPS]);

#endif
