/*
 * job_options.h - the options with which `enable` or `run` is called, completed by those that this
 * machine has recorded for the job.
 *
 * restic's options and variables can name programs, so they never come from the cluster: whoever
 * can write there could run those as root here. They are in the job's units or, without a timer,
 * in a file beside cluster.json. Calls block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_OFFSITE_JOB_JOB_OPTIONS_H
#define KVFS_CTL_OFFSITE_JOB_JOB_OPTIONS_H

#include "ctl/offsite/job/timer.h"

/* clang-format off */
#define JOB_OPTIONS(keep_fallback) REPOSITORY_OPTIONS, \
    {.name = "prefix", .value = "PREFIX", .help = "Save only keys that begin with PREFIX."}, \
    POLICY_OPTIONS(keep_fallback)
/* clang-format on */

/* Starts as {0}, and is finished even after an error. */
struct job_options {
    struct policy given; /* on the command line */
    struct installed_timer timer;
    char *password_file, *restic_options; /* given or recorded; NULL: neither */
};

/*
 * Reads JOB_OPTIONS, locates the job, and sets the access to its repository. No other thread may
 * exist yet. May also return EXIT_USAGE.
 */
int job_options_read(struct job_options *o, struct offsite_job *job, struct ctl *ctl,
                     struct err *err);
void job_options_fini(struct job_options *o);

/* Writes the file of a job without a timer, or removes it if it would be empty. */
int job_options_write_file(const struct job_options *o, const struct offsite_job *job,
                           const struct ctl *ctl, struct err *err);

#endif
