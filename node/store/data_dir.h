/*
 * data_dir.h - a node's data directory: created, locked against a second process, bound to one node
 * id.
 */
#ifndef KVFS_NODE_STORE_DATA_DIR_H
#define KVFS_NODE_STORE_DATA_DIR_H

#include <stdbool.h>
#include <stddef.h>

#include "common/base/buf.h"
#include "common/base/err.h"

/*
 * Creates dir (mode 0700) and its parents where they are missing, and locks it. Closing *lock_fd
 * releases the lock. A new directory is bound to node_id, durably. -EBUSY: another process has the
 * lock; -EINVAL: the directory belongs to another node id, or does not say to which; else the error
 * of the call that failed.
 */
int data_dir_open(const char *dir, const char *node_id, int *lock_fd, struct err *err);
bool data_dir_is_bound(const char *dir); /* true if some node has opened it before */
bool data_dir_is_locked(const char *dir); /* true if some node has it open */

/* Returns a descriptor of the directory, which the caller closes, or -errno. */
int data_dir_fd(const char *dir);
/* Reads at most cap - 1 bytes of the file `name`, and appends a NUL. 0 or -errno. */
int data_dir_read(int dir_fd, const char *name, char *text, size_t cap);
/*
 * Writes text into the file `name` of the directory, durably. A crash leaves the old text or the
 * new one, never a part. Any thread: concurrent calls wait for each other. 0 or -errno.
 */
int data_dir_write(int dir_fd, const char *name, const char *text);
int data_dir_save(int dir_fd, const char *name, struct span bytes); /* the same for any bytes */
/* Reads all of dir/name into the empty `out`. 0 or -errno. */
int data_dir_load(const char *dir, const char *name, struct buf *out);
/* True if `path` is known not to lead to the open file fd: it was deleted, moved or replaced. */
bool data_dir_is_removed(int fd, const char *path);
/* Creates, syncs and removes a small file in dir. 0 or -errno. */
int data_dir_probe(const char *dir);
/*
 * Checks that this process may read and write all of dir/name. Blocks for each file. Returns 0,
 * -ENOMEM, or -EACCES with one such file in why.
 */
int data_dir_check_access(const char *dir, const char *name, struct err *why);
/* Makes the names in the directory durable. */
int data_dir_sync(const char *dir, struct err *err);

#endif
