/*
 * snapshot_tasks.h - a node's work for snapshots, in two background tasks. One follows the catalog,
 * erases the keys of dead snapshots, and measures what the others hold. The other runs the
 * schedule: every node tries, and the catalog lets one of them win.
 */
#ifndef KVFS_NODE_UPKEEP_SNAPSHOT_TASKS_H
#define KVFS_NODE_UPKEEP_SNAPSHOT_TASKS_H

#include "common/base/bg_task.h"
#include "common/base/json.h"
#include "common/cluster/cluster.h"
#include "node/replica/replica.h"
#include "node/replica/tables/pass_request.h"

struct snapshot_tasks;

/* Pointers are borrowed. */
struct snapshot_tasks_opts {
    struct replica *replica;
    struct cluster *cluster;
    struct clock *clock;
    unsigned self;
    struct bg_task *scheduler; /* runs the schedule; woken by each refresh of the catalog */
};

struct snapshot_tasks *
snapshot_tasks_new(const struct snapshot_tasks_opts *opts); /* NULL: out of memory */
void snapshot_tasks_free(struct snapshot_tasks *st);        /* accepts NULL */
/* The steps of the two tasks. They block on the cluster, unless their waiter is interrupted. */
int snapshot_tasks_maintain(struct snapshot_tasks *st, struct waiter *w, struct bg_step *step);
int snapshot_tasks_schedule(struct snapshot_tasks *st, struct waiter *w, struct bg_step *step);

/* catalog_is_dead(), by the last catalog that this node has read. Any thread. */
bool snapshot_tasks_is_dead(struct snapshot_tasks *st, uint64_t number);

/* As far as this node knows. */
struct snapshot_tasks_report {
    unsigned n_complete;
    uint64_t held_bytes; /* of this node's store, by snapshots alone */
    uint64_t overdue_us; /* see tiers_overdue_us() */
    uint64_t ahead_us;   /* how far the latest date of a snapshot lies in the future */
    uint64_t n_failed;   /* scheduled snapshots that this node failed to take */
};
struct snapshot_tasks_report snapshot_tasks_report(struct snapshot_tasks *st); /* any thread */
/* Adds an object: by name, what each snapshot within the scope holds alone. Any thread. */
void snapshot_tasks_sole_json(struct snapshot_tasks *st, struct json *j, struct span scope);
struct pass_request *snapshot_tasks_request(struct snapshot_tasks *st); /* of the follower */

#endif
