/*
 * detachment.h - detects an unmount that the kernel does not report.
 *
 * A FUSE connection lasts until the last copy of its mount is gone. A container that sees the
 * host's files has such a copy, so an exclusive mount would never release its tree to a standby. An
 * exclusive mount therefore ends once it is unused and gone from its own mount namespace.
 *
 * For one thread. The functions only read /proc.
 */
#ifndef KVFS_FS_PROCESS_DETACHMENT_H
#define KVFS_FS_PROCESS_DETACHMENT_H

#include <stdio.h>

#include "fs/ops/ops.h"

#define DETACHMENT_PERIOD_S 1

enum detachment_state {
    DETACHMENT_UNCHECKED,
    DETACHMENT_MOUNTED,
    DETACHMENT_DETACHED,
    DETACHMENT_IN_USE, /* detached but still in use; the warning has been logged */
};

/* The fields are private. */
struct detachment {
    const struct mount *mount;
    FILE *table; /* /proc/self/mountinfo */
    enum detachment_state state;
    uint64_t idle_mark;
};

/* Borrows m. False: the mount's device is unknown or /proc is missing, and *d is unusable. */
bool detachment_init(struct detachment *d, const struct mount *m);
void detachment_fini(struct detachment *d);
/*
 * Call every DETACHMENT_PERIOD_S. True if the mount has been detached, with nothing open, ever
 * since the previous call.
 */
bool detachment_is_final(struct detachment *d);

#endif
