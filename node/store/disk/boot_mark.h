/*
 * boot_mark.h - tells whether a power loss may have taken acknowledged writes.
 *
 * From the moment that a node begins to write without syncing until it has stopped in good order,
 * DIR/in-use names the boot of the machine, and the mount of the file system if the kernel shows
 * that (ext4, XFS, F2FS). If a start finds the same, the process was killed at worst, and the
 * kernel still has everything. Otherwise the machine or the file system went down in between, and
 * the last writes may be lost.
 */
#ifndef KVFS_NODE_STORE_DISK_BOOT_MARK_H
#define KVFS_NODE_STORE_DISK_BOOT_MARK_H

#include <stdbool.h>

/*
 * *lost: there is a mark, and it is of another boot or mount. Otherwise syncs the file system,
 * so that nothing is unsynced any more.
 */
int boot_mark_check(const char *dir, bool *lost);
/* Notes that writes may be unsynced from now on. Durable when this returns 0. */
int boot_mark_set(const char *dir);
/* If there is a mark, syncs the whole file system, then removes the mark, durably. */
int boot_mark_clear(const char *dir);

#endif
