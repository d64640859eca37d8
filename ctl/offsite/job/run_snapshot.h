/*
 * run_snapshot.h - the cluster's snapshot from which a run saves. An enabled job keeps its last
 * one, since the next shares its copies, and since it is the nearest copy of deleted files.
 * Calls need the job's lease, block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_OFFSITE_JOB_RUN_SNAPSHOT_H
#define KVFS_CTL_OFFSITE_JOB_RUN_SNAPSHOT_H

#include "ctl/base/progress.h"
#include "ctl/offsite/history.h"
#include "ctl/offsite/job/lease.h"
#include "ctl/offsite/job/omissions.h"

/* The caller sets the pointers, which are borrowed, and zeroes the rest. Must stay in place. */
struct run_snapshot {
    const struct offsite_job *job;
    const struct run_lease *lease;
    struct omissions *omissions;
    struct progress *progress;

    char name[CATALOG_NAME_LEN_MAX];
    struct snap snap; /* number 0: it was not taken */
    bool is_kept;     /* it has replaced the job's older ones */
};

int run_snapshot_take(struct run_snapshot *s, struct err *err);
/* Deletes the job's older snapshots. Call it only if this one has files, and no gaps. */
int run_snapshot_keep(struct run_snapshot *s, struct err *err);
/* Deletes what the job does not keep. Only warns of an error. */
void run_snapshot_end(const struct run_snapshot *s);

/*
 * Deletes the job's snapshot of this complete backup, unless the cluster has been emptied. No run
 * reads that any more, so this needs no lease. True if there was one.
 */
bool run_snapshot_make_room(const struct offsite_job *job, const struct saved_backup *saved);

#endif
