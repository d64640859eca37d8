/*
 * disk_trace.h - the trace of a process's calls on one directory, which the shim (disk_shim.c)
 * writes and power.c reads: a sequence of records, each followed by its names and bytes.
 *
 * A call is recorded when it has returned, and a sync also before it begins. Whatever was recorded
 * before the beginning of a sync that succeeded is on the disk.
 */
#ifndef KVFS_TESTS_LIB_PRELOAD_DISK_TRACE_H
#define KVFS_TESTS_LIB_PRELOAD_DISK_TRACE_H

#include <stdint.h>

enum trace_kind {
    TRACE_CREATE, /* name, ino: opened with O_CREAT; may have existed */
    TRACE_MKDIR,  /* name, ino */
    TRACE_UNLINK, /* name, of a file or directory */
    TRACE_RENAME, /* name, to */
    TRACE_WRITE,  /* ino, offset, bytes */
    TRACE_CUT,    /* ino, offset: the new length */
    TRACE_SYNC_BEGIN,
    TRACE_SYNC_END,    /* ino of a file or directory, number: both as in its SYNC_BEGIN */
    TRACE_SYNC_FAILED, /* in place of SYNC_END */
};

#define TRACE_INO_ALL UINT64_MAX /* ino of a sync of everything */

struct trace_record {
    uint32_t kind, number;
    uint64_t us; /* CLOCK_MONOTONIC */
    uint64_t ino;
    int64_t offset;
    uint32_t name_len, to_len; /* with their NULs; relative to the directory */
    uint32_t len, reserved;
};

#endif
