/*
 * mounting.h - changes the mount table. Each function returns 0, or -EIO or -ETIMEDOUT with *why.
 * Only those with a deadline can wait for a file system.
 */
#ifndef KVFS_CSI_HOST_MOUNTING_H
#define KVFS_CSI_HOST_MOUNTING_H

#include "common/base/err.h"
#include "csi/host/mount_table.h"

/* Creates the directory, unless it exists. */
int mounting_make_point(const char *path, struct err *why);
/* Mounts an empty read-only file system, so that nothing can be written to the disk at path. */
int mounting_guard(const char *path, enum mount_role role, const char *name, struct err *why);
/* Binds `from` to `to` in one step. Fails unless the file system at `from` is `device`. */
int mounting_bind(const char *from, dev_t device, const char *to, bool is_read_only,
                  struct err *why);
/* Detaches the topmost mount at path, if there is one. */
int mounting_detach(const char *path, uint64_t deadline_us, struct err *why);
/* Detaches all, and removes the directory, which detaches the copies in other namespaces too. */
int mounting_remove_point(const char *path, uint64_t deadline_us, struct err *why);

#endif
