/* mountpoint.h - inspects and configures the mount at a path. */
#ifndef KVFS_FS_BASE_MOUNTPOINT_H
#define KVFS_FS_BASE_MOUNTPOINT_H

#include <stdint.h>
#include <sys/ioctl.h>
#include <sys/types.h>

/* With drop_privileges, mount.fuse3 has mounted already, and passes only the descriptor. */
bool mountpoint_is_descriptor(const char *path);
/* True if a mount at path, which is canonical, would cover this file. That may be NULL. */
bool mountpoint_covers(const char *path, const char *file);
/* Returns the device number of the topmost file system at path, or 0. Sends it no request. */
dev_t mountpoint_device(const char *path);
/* Sets nosymfollow on the mount at path. Needs CAP_SYS_ADMIN and Linux 5.14. 0 or -errno. */
int mountpoint_set_nosymfollow(const char *path);
/* Looks up a directory below it, by no symlink, if `device` is mounted there. Edits it. Blocks. */
void mountpoint_visit(const char *path, dev_t device, char *directory);

enum sync_when { SYNC_ALWAYS, SYNC_IF_DEFERRING };
/* Has the kvfs at path run fs_sync(), and returns its result. -EPERM: it may not be entered. */
int mountpoint_sync(const char *path, enum sync_when when);

/* The overwrites that a sync omits, as a write has failed. Other releases use this layout too. */
struct withheld_files {
    uint64_t n;
    char names[4088]; /* quoted and separated by spaces, as many as fit */
};
#define LIST_WITHHELD _IOR('k', 0xe2, struct withheld_files) /* an ioctl of .kvfs */
/* Asks the kvfs at path. False: that cannot tell, and out->n is 0. */
bool mountpoint_list_withheld(const char *path, struct withheld_files *out);

#endif
