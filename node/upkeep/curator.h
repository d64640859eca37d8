/*
 * curator.h - a node's work for snapshots, on two threads of its own. One follows the catalog,
 * erases the keys of dead snapshots, and measures what the others hold. The other runs the
 * schedule: every node tries, and the catalog lets one of them win.
 */
#ifndef KVFS_NODE_UPKEEP_CURATOR_H
#define KVFS_NODE_UPKEEP_CURATOR_H

#include "common/cluster/cluster.h"
#include "node/replica/replica.h"

struct curator;

/* Borrows its arguments. 0 or -errno. */
int curator_start(struct replica *r, struct cluster *cluster, struct clock *clock, unsigned self,
                  struct curator **out);
/* These accept NULL. Stop it before the cluster. */
void curator_stop(struct curator *c);
void curator_free(struct curator *c);

/* As far as this node knows. */
struct curator_report {
    unsigned n_complete;
    uint64_t held_bytes; /* of this node's store, by snapshots alone */
    uint64_t overdue_us; /* see tiers_overdue_us() */
    uint64_t n_failed;   /* scheduled snapshots that this node tried in vain */
};
struct curator_report curator_report(struct curator *c); /* any thread; accepts NULL */

#endif
