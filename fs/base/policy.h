/*
 * policy.h - what a mount's mode means. The options choose one policy at the start, and the rest of
 * the mount asks that. policy.c has the table of each mode's answers. Pure.
 */
#ifndef KVFS_FS_BASE_POLICY_H
#define KVFS_FS_BASE_POLICY_H

enum mount_mode {
    MOUNT_DEFAULT,
    MOUNT_NOCTO,
    MOUNT_WRITE_BEHIND,
    MOUNT_EXCLUSIVE,
    MOUNT_EXCLUSIVE_WRITE_BEHIND,
};

/* {0} is the default mode's. */
struct policy {
    /*
     * May the key cache answer an open for reading, or report a name as absent? Otherwise the mount
     * has no key cache, and asks the nodes.
     */
    bool trusts_cache;
    /*
     * May a change wait in the key cache after its call, even a close? Only a barrier then stores
     * it for certain. Otherwise a close flushes, and a name is stored before its call returns.
     * Such a mount defers, and trusts its cache, only where core_owns() says so. It also orders the
     * changes to different files, which programs otherwise do by fsync.
     */
    bool defers_changes;
    /*
     * Must no change take effect after a successor has taken the tree? The mount then holds a
     * tenancy, seals what it reads, writes only within the tree, and ends if it loses that.
     */
    bool is_fenced;
};

struct policy policy_of(enum mount_mode mode);

#endif
