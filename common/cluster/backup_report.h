/*
 * backup_report.h - what the table of off-site backups means at a given time, as JSON and as
 * metrics. No I/O; now_us is the cluster's time.
 */
#ifndef KVFS_COMMON_CLUSTER_BACKUP_REPORT_H
#define KVFS_COMMON_CLUSTER_BACKUP_REPORT_H

#include "common/base/json.h"
#include "common/cluster/cluster.h"
#include "common/proto/snapshot/backup_table.h"

/* What a caller may learn. {0} shows only the state and time of the jobs for the whole cluster. */
struct backup_viewer {
    bool sees_all;
    struct span prefix; /* unless empty, it adds the jobs that save keys below it */
};

struct read_args backup_read_args(void);
/* *out borrows from the result of that read. 0, or -errno with the reason in why. */
int backup_table_of_result(const struct read_result *res, struct backup_table *out,
                           struct err *why);

/* Adds the member "backups" to an open object. */
void backup_report_json(struct json *j, const struct backup_table *t, struct backup_viewer viewer,
                        uint64_t now_us);
/* The metrics name no repository or prefix, so that a token without rights can watch all jobs. */
void backup_report_metrics(struct buf *out, const struct backup_table *t, uint64_t now_us);

#endif
