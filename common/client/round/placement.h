/* placement.h - which nodes an operation asks in a layout, and how many of them suffice. No I/O. */
#ifndef KVFS_COMMON_CLIENT_ROUND_PLACEMENT_H
#define KVFS_COMMON_CLIENT_ROUND_PLACEMENT_H

#include "common/client/round/health.h"
#include "common/proto/quorum.h"
#include "common/ring/layout.h"

/* Returns the node's votes: 1 in each ring in which it is a replica of the key. */
struct headcount placement_weight(const struct layout *l, struct span key, unsigned node);
/*
 * Returns a majority of the key's replicas in each ring. The old ring alone decides LAYOUT_KEY, so
 * that a change can be aborted when the new nodes have died.
 */
struct headcount placement_quorum(const struct layout *l, struct span key);
/*
 * True if a read that has heard a quorum may return this version without storing it again. A
 * version from an earlier epoch needs a majority only in the old ring, since the migration will
 * copy it.
 */
bool placement_is_settled(const struct layout *l, struct span key, struct headcount holders,
                          struct ballot version);
/* True if a majority of either ring may hold a value, although these replicas lack it. */
bool placement_may_be_chosen(const struct layout *l, struct headcount without);
/* True if the key's replicas that pass the test are a quorum. */
bool placement_has_quorum(const struct layout *l, struct span key, const struct health *h,
                          bool (*test)(const struct health *h, unsigned node));
/* True if the nodes that pass the test include a quorum of every replica set. */
bool placement_covers(const struct layout *l, const struct health *h,
                      bool (*test)(const struct health *h, unsigned node));
/* True if each node of the ring is a replica of all keys, and no migration is under way. */
bool placement_is_full(const struct layout *l);

/* Nodes in the order in which they are asked. {0} is empty. */
struct lineup {
    unsigned *nodes; /* has room for all nodes of the layout */
    unsigned cap, n;
    unsigned n_replicas; /* the first n_replicas nodes are the key's replicas */
    unsigned n_fit;      /* the first n_fit of those are *fit*: up and voting (health_fit()) */
};

/*
 * Lists the key's fit replicas and then its other replicas, each group in ring order. If h is NULL,
 * all count as fit. 0 or -ENOMEM.
 */
int lineup_replicas(struct lineup *u, const struct layout *l, struct span key,
                    const struct health *h);
/*
 * Sorts the fit replicas of the old ring by health_distance_us(). Replicas that are about equally
 * near keep their order, because repair and the nodes' page caches rely on clients using one order.
 */
void lineup_nearest_first(struct lineup *u, const struct layout *l, struct span key,
                          const struct health *h);
/* True if the node is about as near as the first one, or nearer. */
bool lineup_is_near(const struct lineup *u, unsigned node, const struct health *h);
/* Moves the node `id` to the front if it is a fit replica in the old ring. id may be NULL. */
void lineup_prefer(struct lineup *u, const struct layout *l, struct span key, const char *id);
/* Like lineup_prefer(), but `turn` selects one of the fit replicas, round-robin. */
void lineup_take_turn(struct lineup *u, const struct layout *l, struct span key, uint64_t turn);
void lineup_remove(struct lineup *u, unsigned node); /* the node need not be listed */
/* Appends the other nodes that pass the test. */
void lineup_add_others(struct lineup *u, const struct layout *l,
                       bool (*test)(const struct layout *l, unsigned node));
void lineup_fini(struct lineup *u);

#endif
