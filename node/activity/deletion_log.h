/*
 * deletion_log.h - a node's log of deletions: a queue, which a task appends to two rotating files
 * without syncs. Any thread may call.
 */
#ifndef KVFS_NODE_ACTIVITY_DELETION_LOG_H
#define KVFS_NODE_ACTIVITY_DELETION_LOG_H

#include "common/activity/deletion.h"
#include "common/cluster/cluster.h"

#define DELETION_LOG_LEN_MIN (128 << 10)

struct deletion_log;

/*
 * dir: NULL for a short log in memory. len_max: of both files; 0 removes them, and logs nothing.
 * Blocks on the disk, whose errors are not fatal. 0, or -errno if memory or a thread is lacking.
 */
int deletion_log_open(const char *dir, uint64_t len_max, struct deletion_log **out);
/* Writes what is queued. Accepts NULL. */
void deletion_log_close(struct deletion_log *log);
/* Dates entries by this cluster's time, and borrows it until a call with NULL. Never blocks. */
void deletion_log_follow(struct deletion_log *log, struct cluster *cluster);

/* Dates and queues an entry, or counts it as lost. Never blocks. */
void deletion_log_add(struct deletion_log *log, struct deletion_entry e);

struct log_query {
    struct span path; /* a key, or a directory with or without its slash; empty: all */
    uint64_t since_us;
    uint64_t cursor; /* log_page.next; 0: the start */
    bool is_recent;  /* instead of a cursor: only the last page */
};
/* Appends a page (deletion.h), which may lack entries. Blocks on the disk. 0 or -errno. */
int deletion_log_read(struct deletion_log *log, const struct log_query *q, struct buf *out);

#endif
