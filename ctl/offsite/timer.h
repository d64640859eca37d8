/* timer.h - the systemd timer that runs a job. Calls block; 0, or -errno with a text in err. */
#ifndef KVFS_CTL_OFFSITE_TIMER_H
#define KVFS_CTL_OFFSITE_TIMER_H

#include "ctl/offsite/job.h"

#define TIMER_PREFIX "kvfs-" /* and the job's name */

/* Fails, with the remedy, if this user or machine can have no timer. */
int offsite_timer_check(struct err *err);
/*
 * Creates or replaces the units, enables the timer, and starts a run in the background. That gets
 * the command's JOB_OPTIONS, and restic's variables as they are now. minute: of the local day.
 */
int offsite_timer_install(const struct offsite_job *job, const struct ctl *ctl, unsigned minute,
                          struct err *err);
/* Stops and removes the units. -ENOENT: this machine has none. */
int offsite_timer_remove(const struct offsite_job *job, struct err *err);

#endif
