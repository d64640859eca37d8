/*
 * ring.h - consistent hashing: which nodes hold a key (Karger et al. 1997; virtual nodes as in
 * Dynamo, 2007).
 *
 * A ring is immutable and uses no I/O, locks or clock: build it, share it between threads, free it.
 * A node is known by its number (layout.h). A ring may leave numbers out.
 */
#ifndef KVFS_COMMON_RING_RING_H
#define KVFS_COMMON_RING_RING_H

#include <stdbool.h>

#include "common/base/buf.h"

enum ring_hash {
    RING_FNV1A,     /* FNV-1a 64 of "ID#I" for a point, and of the key */
    RING_FNV1A_MIX, /* the same, then fmix64: spreads evenly */
};

struct ring;

#define RING_WEIGHT_ONE 1000u
#define RING_WEIGHT_MAX (100 * RING_WEIGHT_ONE)
#define RING_WEIGHT_RANGE "a multiple of 0.001 between 0.001 and 100"

struct ring_node {
    const char *id;   /* NULL: the ring leaves this number out */
    const char *zone; /* NULL: a zone of its own */
    uint32_t weight;  /* in thousandths: scales virtual_nodes */
};

/* Everything that placement depends on. */
struct ring_spec {
    const struct ring_node *nodes; /* by number; at least one has an id */
    unsigned n_nodes, virtual_nodes;
    enum ring_hash hash;
    unsigned replication_factor;
};

bool ring_spec_has(const struct ring_spec *spec, unsigned node);
uint64_t ring_spec_points(const struct ring_spec *spec);
int ring_weight(double weight, uint32_t *out);   /* -EINVAL unless it is RING_WEIGHT_RANGE */
const char *ring_hash_name(enum ring_hash hash); /* as in cluster.json */

/* Builds a ring from a copy of spec. 0 or -ENOMEM; the caller owns *out. */
int ring_build(const struct ring_spec *spec, struct ring **out);
struct ring *ring_ref(struct ring *r); /* takes one more ring_free(); any thread */
void ring_free(struct ring *r);

const struct ring_spec *ring_spec(const struct ring *r);
bool ring_matches(const struct ring *r, const struct ring_spec *spec);
bool ring_has(const struct ring *r, unsigned node); /* any number is allowed */
bool ring_is_uniform(const struct ring *r);         /* no node has a zone or a weight */
enum ring_hash ring_hash(const struct ring *r);
unsigned ring_virtual_nodes(const struct ring *r);
unsigned ring_replication_factor(const struct ring *r);

/* Replicas of each key: min(replication_factor, nodes). */
unsigned ring_n_replicas(const struct ring *r);
unsigned ring_majority(const struct ring *r);  /* ring_n_replicas / 2 + 1 */
unsigned ring_n_nodes(const struct ring *r);   /* its highest number + 1 */
unsigned ring_n_members(const struct ring *r); /* the numbers that it has */
bool ring_is_full(const struct ring *r);       /* each of them holds every key */
/* Names the zone of a node below ring_n_nodes() by the lowest node in it. */
unsigned ring_zone(const struct ring *r, unsigned node);
unsigned ring_n_points(const struct ring *r);
uint64_t ring_point(const struct ring *r, unsigned i); /* its position */

/*
 * Returns the node indexes of the key's replicas in ring order, ring_n_replicas() of them, borrowed
 * until ring_free(). Any thread; neither blocks nor allocates.
 */
const unsigned *ring_replicas(const struct ring *r, struct span key);
const unsigned *ring_replicas_at(const struct ring *r, uint64_t hash); /* the same by position */
bool ring_is_replica(const struct ring *r, struct span key, unsigned node);
bool ring_is_replica_at(const struct ring *r, uint64_t hash, unsigned node);

/*
 * True if the nodes with answered[i] set hold a majority of every replica set. Only then is a
 * listing complete.
 */
bool ring_covered(const struct ring *r, const bool *answered);
bool ring_covers_any(const struct ring *r, const bool *answered); /* the same for any one set */

/*
 * The distinct replica sets: the sets of nodes that are the replicas of some key. ring_set()
 * returns the ring_n_replicas() node indexes of one set in ascending order, borrowed until
 * ring_free().
 */
uint32_t ring_n_sets(const struct ring *r);
const unsigned *ring_set(const struct ring *r, uint32_t i);
bool ring_set_has(const unsigned *set, unsigned n, unsigned node); /* of any list of n nodes */
uint32_t ring_set_of(const struct ring *r, struct span key);       /* the i of the key's replicas */
/* True if some replica set contains both nodes. For a == b: if the node has any keys at all. */
bool ring_shares(const struct ring *r, unsigned a, unsigned b);

/*
 * Identifies the placement: a hash of the spec. Rings with equal fingerprints
 * place every key alike.
 */
uint64_t ring_fingerprint(const struct ring *r);

/* Returns the part of the hash space, 0..1, whose first replica is this node. */
double ring_share(const struct ring *r, unsigned node);
/* Returns the part of which the node holds any replica. */
double ring_load(const struct ring *r, unsigned node);

#endif
