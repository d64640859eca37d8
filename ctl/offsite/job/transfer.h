/* transfer.h - has restic save one snapshot of the cluster. */
#ifndef KVFS_CTL_OFFSITE_JOB_TRANSFER_H
#define KVFS_CTL_OFFSITE_JOB_TRANSFER_H

#include "ctl/base/progress.h"
#include "ctl/offsite/job/extras.h"
#include "ctl/offsite/workspace.h"

/* All pointers are borrowed. Starts with 0 in what the caller does not set. */
struct transfer {
    struct ctl *ctl;
    const struct repository *repository;
    struct extras extras;              /* the caller sets snap and the job's options */
    const struct saved_backup *backup; /* to be made; it has no id yet */
    const struct saved_backup *parent; /* whose files need not be read again, or NULL */
    struct omissions *omissions;
    struct progress *progress;
    uint64_t n_bytes_added; /* set to the new data in the repository, before compression */

    /* Private: */
    struct workspace workspace;
    uint64_t n_files_saved;
    uint64_t n_long_paths; /* at which restic has failed; the extras have those values */
};

/* These block, and are for the main thread. */

/* Mounts the snapshot, and writes the extras. Leaves the repository alone. 0 or -errno. */
int transfer_open(struct transfer *t, struct err *err);
/*
 * 0: the repository has all of the snapshot, apart from the omissions. After -errno, it may have a
 * part. Neither is marked as complete.
 */
int transfer_run(struct transfer *t, struct err *err);
void transfer_close(struct transfer *t); /* in any state, and any number of times */

#endif
