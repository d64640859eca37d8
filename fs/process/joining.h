/*
 * joining.h - what a mount needs from its cluster before it serves calls: a quorum, the lock of its
 * tree, and the root's attributes. A mount that cannot wait for that joins in the background, and
 * holds its calls back meanwhile (start_gate.h). For the main thread.
 */
#ifndef KVFS_FS_PROCESS_JOINING_H
#define KVFS_FS_PROCESS_JOINING_H

#include "common/base/bg_task.h"
#include "common/cluster/tenant.h"
#include "common/cluster/tree_lock.h"
#include "fs/ops/ops.h"
#include "fs/process/options.h"

/* The caller sets opts and mount, which are borrowed, and zeroes the rest. */
struct joining {
    const struct options *opts;
    struct mount *mount;

    struct tree_lock *tree_lock; /* NULL without writebehind; the caller stops and frees it */
    struct tenant *tenant;       /* likewise without exclusive */
    enum { TAKEN_NOTHING, TAKEN_TENANCY, TAKEN_ALL } taken; /* the tenancy comes first */
    struct state_slot saved_lease;
    struct bg_task task;
    int logged_err;
};

/* Creates the tenant and the tree lock. Call it after loading the state table. 0 or -errno. */
int joining_prepare(struct joining *j);
/*
 * Blocks, for the mount's timeout if there is no quorum. A hard mount then joins later, unless it
 * is exclusive. A standby blocks until it has its tree, or a signal comes: -EINTR.
 */
int join_now(struct joining *j, struct err *why);
int join_later(struct joining *j);    /* 0 or -errno */
void joining_stop(struct joining *j); /* waits for the attempt under way */
/* Blocks to find out whether the mount could join, without locking its tree. */
int joining_check(struct joining *j, struct err *why);

#endif
