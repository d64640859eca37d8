/* report.h - what a mount reports on itself, as text, for the directory .kvfs. */
#ifndef KVFS_FS_VFS_REPORT_H
#define KVFS_FS_VFS_REPORT_H

#include "common/base/json.h"
#include "fs/base/reload.h"
#include "fs/base/mountpoint.h"
#include "fs/vfs/fs.h"

struct report_source { /* all borrowed */
    struct fs *fs;
    struct callers *callers;
    struct metrics *metrics;
    const char *mountpoint;
    const struct restarts *restarts; /* NULL without the option restart */
    uint64_t since_us; /* monotonic: when it was mounted, or this worker has started */
};

struct file_usage {
    uint64_t n_open, n_dirty, dirty_bytes, n_queued;
};
/* Counts the open files and the dirty ones. Lists the first dirty ones in `dirty`, unless NULL. */
struct file_usage report_files(struct fs *fs, struct json *dirty);

/*
 * True if the caller may see the names of all files. Only the kernel knows which directories a
 * user may search, so the others see no names at all.
 */
static inline bool report_shows_names(const struct caller *viewer)
{
    return caller_owns_mount(viewer);
}

/* Appends JSON and a newline, for people who look for a fault. */
void report_status(const struct report_source *src, bool shows_names, struct buf *out);
/* Appends the counters and gauges in the Prometheus text format. */
void report_metrics(const struct report_source *src, struct buf *out);

void report_withheld(struct fs *fs, struct withheld_files *out);

#endif
