/*
 * lease.h - lets one run at a time use a repository, and records how that run has ended.
 *
 * The holder keeps raising a counter in the cluster's table. Another run takes over once it has
 * seen that stand still for half a minute, so no clocks are compared. A holder that finds its lease
 * gone calls stop_request(). Calls block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_OFFSITE_JOB_LEASE_H
#define KVFS_CTL_OFFSITE_JOB_LEASE_H

#include <limits.h>
#include <pthread.h>

#include "ctl/offsite/job/job.h"

/* Must stay in place until it has ended. */
struct run_lease {
    uint64_t id;
    /* From the table, when the lease began: */
    uint64_t origin, n_good_runs, enabled_us;

    /* Private: */
    const struct offsite_job *job;
    char host[HOST_NAME_MAX + 1];
    pthread_t renewer;
    _Atomic bool is_ending;
};

/* Borrows the job. Waits for a run of another prefix. -EBUSY: a run of this one is under way. */
int run_lease_begin(struct run_lease *l, const struct offsite_job *job, struct err *err);
/* Records the snapshot as the last good backup. Fails if the lease is lost. */
int run_lease_record_backup(const struct run_lease *l, const struct snap *saved, struct err *err);
/* Ends it in any case. failure: empty if the run has succeeded. */
int run_lease_end(struct run_lease *l, const char *failure, struct err *err);

#endif
