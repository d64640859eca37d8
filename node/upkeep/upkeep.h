/*
 * upkeep.h - runs a node's repair engine (repair.h) and the background tasks of this folder: starts
 * and stops them, and brings what other threads find out to the engine's loop.
 */
#ifndef KVFS_NODE_UPKEEP_UPKEEP_H
#define KVFS_NODE_UPKEEP_UPKEEP_H

#include "common/cluster/cluster.h"
#include "node/repair/repair.h"
#include "node/upkeep/backup_cache.h"
#include "node/upkeep/snapshot_tasks.h"
#include "node/upkeep/expirer.h"
#include "node/upkeep/scrub.h"

struct upkeep;

struct upkeep_opts {
    const struct config *cfg; /* borrowed */
    unsigned self;
    struct clock *clock; /* borrowed */
    struct store *store; /* borrowed */
    bool spins_down;
    bool accept_data_loss, reinstate, has_quarantined;
    uint64_t tombstone_age_us, scrub_period_us;
};

/*
 * Call them in this order. At the start: upkeep_new(); replica_open(), with the next six as its
 * callbacks and the upkeep as their arg; upkeep_guest(); cluster_open(), with the options that it
 * filled in; upkeep_start(). At the end: upkeep_stop(), before the cluster is stopped;
 * upkeep_free(), after it is closed.
 */
int upkeep_new(const struct upkeep_opts *opts, struct upkeep **out);
void upkeep_damaged(void *arg, struct span key);
void upkeep_layout(void *arg, enum layout_event event);
void upkeep_work(void *arg, struct span key, bool unfinished);
/* True if this node has stored a move from or to a directory above the key. Does not block. */
bool upkeep_knows_move(struct upkeep *up, struct span key);
void upkeep_quotas(void *arg);
void upkeep_grant(void *arg);
bool upkeep_is_dead_key(void *arg, struct span key);
void upkeep_guest(struct upkeep *up, struct replica *replica, struct cluster_opts *out);
int upkeep_start(struct upkeep *up, struct cluster *cluster);
void upkeep_stop(struct upkeep *up); /* NULL is allowed, as below */
void upkeep_free(struct upkeep *up);

/* Any thread, while the cluster is open. */
void upkeep_get(struct upkeep *up, struct repair_progress *repair, struct scrub_progress *scrub);
struct repair *upkeep_repair(struct upkeep *up); /* for its calls that allow any thread */
struct snapshot_tasks_report upkeep_snapshots(struct upkeep *up);
struct snapshot_tasks *upkeep_snapshot_tasks(struct upkeep *up); /* NULL before upkeep_start() */
const struct expirer *upkeep_expirer(const struct upkeep *up);   /* for its counters */
struct backup_cache *upkeep_backups(struct upkeep *up);

struct pass_count {
    uint64_t run;           /* random; the numbers begin anew when it changes */
    uint64_t asked, served; /* as in struct pass_request */
};
/* Asks the task for a pass, or only counts. 0, -ENOENT if it has no passes, or -EAGAIN. */
int upkeep_passes(struct upkeep *up, struct span task, bool asks, struct pass_count *out);

#endif
