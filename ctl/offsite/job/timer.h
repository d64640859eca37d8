/* timer.h - the systemd timer that runs a job. Calls block; 0, or -errno with a text in err. */
#ifndef KVFS_CTL_OFFSITE_JOB_TIMER_H
#define KVFS_CTL_OFFSITE_JOB_TIMER_H

#include "ctl/offsite/job/job.h"
#include "ctl/offsite/job/policy.h"

#define TIMER_PREFIX "kvfs-" /* and the job's name */
#define SCHEDULED_OPTION "scheduled"

/* Fails, with the remedy, if this user or machine can have no timer. */
int offsite_timer_check(struct err *err);
/*
 * Creates or replaces the units, enables the timer, and starts a run in the background. That gets
 * restic's variables as they are now. minute: of the local day. restic_options may be NULL.
 */
int offsite_timer_install(const struct offsite_job *job, const struct ctl *ctl, unsigned minute,
                          const char *restic_options, struct err *err);
/* Stops and removes the units. -ENOENT: this machine has none. */
int offsite_timer_remove(const struct offsite_job *job, struct err *err);

/* What this machine's units say. {0}: there are none. What this user may not read is empty. */
struct installed_timer {
    struct buf words;     /* of the service's command, each with its NUL */
    struct buf variables; /* names and values in turn, each with its NUL */
    struct schedule schedule;
};

/* *out starts as {0}, and is finished even after an error. */
int offsite_timer_read(const struct offsite_job *job, struct installed_timer *out, struct err *err);
void installed_timer_fini(struct installed_timer *t);
/* As ctl_option() for the service's command. The result is borrowed from *t. */
const char *installed_timer_option(const struct installed_timer *t, const char *name);

#endif
