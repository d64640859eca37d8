/* backup_jobs.h - puts off-site jobs, as backup_report_json() writes them, into words. No I/O. */
#ifndef KVFS_COMMON_STATUS_BACKUP_JOBS_H
#define KVFS_COMMON_STATUS_BACKUP_JOBS_H

#include "common/cluster/backup_report.h"
#include "common/status/diagnosis.h"

struct json_t;

/* Adds a problem for each enabled job that is not ok. jobs is an array, or NULL. */
void backup_jobs_diagnose(const struct json_t *jobs, struct diagnosis *d);
/* The same for what a viewer may see of a table. */
void backup_jobs_diagnose_table(const struct backup_table *t, struct backup_viewer viewer,
                                uint64_t now_us, struct diagnosis *d);

struct backup_summary {
    char text[1536];
};
struct backup_summary backup_job_summary(const struct json_t *job);
bool backup_job_is_whole(const struct json_t *job); /* it saves all keys */

#endif
