/* writeback.h - a mount's write-back timer, dirty memory budget and retry queue. */
#ifndef KVFS_FS_FILE_WRITEBACK_H
#define KVFS_FS_FILE_WRITEBACK_H

#include <stdint.h>

#define WRITEBACK_DEFAULT_MS 1000u
#define DIRTY_FILE_MAX (32u << 20) /* bytes in memory at which a file's writers wait */
#define WITHHELD_MS 9500u          /* of an atomic overwrite, whose commit ends within 10 s */

struct fs;
struct writeback;

/* How a truncating overwrite behaves. */
enum overwrite_mode {
    OVERWRITE_ATOMIC,   /* it is published by its first flush, or after WITHHELD_MS */
    OVERWRITE_IN_PLACE, /* it is written back like other changes */
    OVERWRITE_FOLLOW,   /* the same, and open readers follow uploads too */
};

struct writeback_opts {
    uint32_t delay_ms;   /* how long data may stay dirty; 0: the default */
    uint32_t timeout_ms; /* of the cluster's calls */
    enum overwrite_mode overwrite;
};

/* NULL: out of memory. */
struct writeback *writeback_new(struct fs *fs, const struct writeback_opts *opts);
/* Drops the queue. The cluster must have stopped, and all handles must be gone. Accepts NULL. */
void writeback_free(struct writeback *wb);
uint64_t writeback_n_commits(const struct writeback *wb); /* that have succeeded; any thread */

#endif
