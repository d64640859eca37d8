/*
 * tree_hold.h - what a mount needs of its directory tree before it serves.
 *
 * An exclusive mount takes the tenancy (tenant.h). A write-behind mount keeps those of the previous
 * release out (old_mounts.h), and replays the journals that others have left.
 */
#ifndef KVFS_FS_PROCESS_TREE_HOLD_H
#define KVFS_FS_PROCESS_TREE_HOLD_H

#include "common/base/bg_task.h"
#include "fs/ops/ops.h"
#include "fs/process/options.h"

/* {0} holds nothing, and suits every function. The fields are private. */
struct tree_hold {
    const struct options *opts;
    struct mount *mount;
    struct tenant *tenant; /* each may be NULL */
    struct old_mounts_bar *bar;
    struct waiter *waiter;
    enum { TAKEN_NOTHING, TAKEN_TENANCY, TAKEN_ALL } taken;
    struct state_slot saved_lease;
    struct bg_task overlap_watch;
    bool is_shared; /* as last logged */
};

/* Call these functions in order, one at a time. */

/* Borrows opts and m. Takes the last worker's leases from the loaded state table. 0 or -errno. */
int tree_hold_prepare(struct tree_hold *h, const struct options *opts, struct mount *m);
/*
 * Blocks until the mount holds its tree, and may be repeated. -EBUSY: another holder is alive;
 * -EROFS, -EACCES, -EINTR, or an error of the cluster.
 */
int tree_hold_take(struct tree_hold *h, struct err *why);
void tree_hold_interrupt(struct tree_hold *h); /* may run beside tree_hold_take(); does not block */
/* Makes other mounts wait for the tree rather than fail. Does not block. */
void tree_hold_close(struct tree_hold *h);
/* One of these precedes cluster_close(): frees the tree, or leaves it to the next worker. Block. */
void tree_hold_release(struct tree_hold *h);
void tree_hold_leave(struct tree_hold *h);
/* For cluster_opts.guest_stop, which describes idle(). */
void tree_hold_stop(struct tree_hold *h, void (*idle)(void *arg), void *arg);
void tree_hold_fini(struct tree_hold *h);

#endif
