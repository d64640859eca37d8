/* metrics.h - counters of what this mount has done so far. Any thread, lock-free. */
#ifndef KVFS_FS_BASE_METRICS_H
#define KVFS_FS_BASE_METRICS_H

#include <stdint.h>

#include "common/base/buf.h"

/* The kernel's requests. */
enum fs_call {
    CALL_NONE, /* our own work, not a request */
    CALL_LOOKUP,
    CALL_GETATTR,
    CALL_ACCESS,
    CALL_SETATTR,
    CALL_READLINK,
    CALL_GETXATTR,
    CALL_LISTXATTR,
    CALL_SETXATTR,
    CALL_REMOVEXATTR,
    CALL_CREATE,
    CALL_OPEN,
    CALL_READ,
    CALL_WRITE,
    CALL_FLUSH,
    CALL_FSYNC,
    CALL_RELEASE,
    CALL_FALLOCATE,
    CALL_LSEEK,
    CALL_COPY,
    CALL_MKDIR,
    CALL_MKNOD,
    CALL_SYMLINK,
    CALL_UNLINK,
    CALL_RMDIR,
    CALL_RENAME,
    CALL_OPENDIR,
    CALL_READDIR,
    CALL_STATFS,
    CALL_LOCK,
    CALL_LINK,
    N_CALLS
};
/* Returns the call's name in lower case. Static. */
const char *call_name(enum fs_call call);

struct metrics;

struct metrics *mount_metrics_new(void); /* NULL if out of memory */
void mount_metrics_free(struct metrics *m);
/* Counts an answered call. code: the errno that the caller got, or 0. */
void metrics_answered(struct metrics *m, enum fs_call call, int code, uint64_t took_us);
void metrics_read(struct metrics *m, uint64_t n_bytes);
void metrics_written(struct metrics *m, uint64_t n_bytes);

/* Appends all counters in the Prometheus text format. */
void mount_metrics_write(struct metrics *m, struct buf *out);

#endif
