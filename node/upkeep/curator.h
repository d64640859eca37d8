/*
 * curator.h - a node's work for snapshots, in two background tasks. One follows the catalog,
 * erases the keys of dead snapshots, and measures what the others hold. The other runs the
 * schedule: every node tries, and the catalog lets one of them win.
 */
#ifndef KVFS_NODE_UPKEEP_CURATOR_H
#define KVFS_NODE_UPKEEP_CURATOR_H

#include "common/base/bg_task.h"
#include "common/base/json.h"
#include "common/cluster/cluster.h"
#include "node/replica/replica.h"

struct curator;

/* Pointers are borrowed. */
struct curator_opts {
    struct replica *replica;
    struct cluster *cluster;
    struct clock *clock;
    unsigned self;
    struct bg_task *scheduler; /* calls curator_schedule(); woken by each refresh of the catalog */
};

struct curator *curator_new(const struct curator_opts *opts); /* NULL: out of memory */
void curator_free(struct curator *c);                         /* accepts NULL */
/* The steps of the two tasks. They block on the cluster, unless their waiter is interrupted. */
int curator_follow(struct curator *c, struct waiter *w, struct bg_step *step);
int curator_schedule(struct curator *c, struct waiter *w, struct bg_step *step);

/* As far as this node knows. */
struct curator_report {
    unsigned n_complete;
    uint64_t held_bytes; /* of this node's store, by snapshots alone */
    uint64_t overdue_us; /* see tiers_overdue_us() */
    uint64_t n_failed;   /* scheduled snapshots that this node tried in vain */
};
struct curator_report curator_report(struct curator *c); /* any thread */
/* Adds an object: by name, what each snapshot within the scope holds alone. Any thread. */
void curator_sole_json(struct curator *c, struct json *j, struct span scope);

#endif
