/*
 * joining.h - gets what a mount needs from its cluster before it serves calls: a quorum, the lock
 * of its tree, and the root's attributes. A mount that cannot wait for these joins in the
 * background, and delays calls meanwhile (start_gate.h). For the main thread.
 */
#ifndef KVFS_FS_PROCESS_JOINING_H
#define KVFS_FS_PROCESS_JOINING_H

#include "common/base/bg_task.h"
#include "fs/process/tree_hold.h"

/* The caller sets the first four, which are borrowed, and zeroes the rest. */
struct joining {
    const struct options *opts;
    struct mount *mount;
    struct tree_hold *hold;
    void (*on_bound)(uint64_t cluster_id); /* it will use no other; any thread; may be NULL */

    struct bg_task task;
    int logged_err;
};

/*
 * Joins, and waits up to the mount's timeout for a quorum. Without one, a hard mount that is not
 * exclusive continues in the background. A standby blocks until it holds its tree, or returns
 * -EINTR after a stop signal.
 */
int join_now(struct joining *j, struct err *why);
int join_later(struct joining *j);    /* joins in the background; 0 or -errno */
void joining_stop(struct joining *j); /* waits for the attempt under way; accepts a zeroed one */
/* Checks whether the mount could join, without locking its tree. Blocks. */
int joining_check(struct joining *j, struct err *why);

#endif
