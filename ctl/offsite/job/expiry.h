/* expiry.h - removes the backups of a series that its rule no longer covers. */
#ifndef KVFS_CTL_OFFSITE_JOB_EXPIRY_H
#define KVFS_CTL_OFFSITE_JOB_EXPIRY_H

#include "ctl/offsite/history.h"
#include "ctl/offsite/job/job.h"
#include "ctl/offsite/job/policy.h"

/* The caller sets all but the last member, and finishes that. The pointers are borrowed. */
struct expiry {
    const struct offsite_job *job;
    const struct retention *keep;      /* RETAIN_BY_COUNTS */
    const struct saved_backup *newest; /* complete; it stays, whatever its date */
    struct history *history;           /* must be up to date; its contents are used up */
    bool prints_to_stderr;
    struct buf removed; /* the ids of the removed backups, each with its NUL */
};

/*
 * Also removes the incomplete backups before the newest, but none that an unfinished restore uses.
 * Prints a line for each. Needs the job's lease, and blocks. 0, or -errno with a text in err.
 */
int expiry_run(struct expiry *x, struct err *err);

#endif
