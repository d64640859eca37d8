/* transfer.h - has restic save one snapshot of the cluster. */
#ifndef KVFS_CTL_OFFSITE_TRANSFER_H
#define KVFS_CTL_OFFSITE_TRANSFER_H

#include "ctl/base/progress.h"
#include "ctl/offsite/extras.h"
#include "ctl/offsite/history.h"

/* All pointers are borrowed. */
struct transfer {
    struct ctl *ctl;
    const struct repository *repository;
    const struct snap *snap;
    const struct saved_backup *backup; /* to be made; it has no id yet */
    const struct saved_backup *parent; /* whose files need not be read again, or NULL */
    struct omissions *omissions;
    struct progress *progress;
    uint64_t n_bytes_added; /* set to the new data in the repository, before compression */
};

/*
 * 0: the repository has all of the snapshot, apart from the omissions. After -errno, it may have a
 * part. Neither is marked as complete. Blocks; for the main thread.
 */
int transfer_run(struct transfer *t, struct err *err);

#endif
