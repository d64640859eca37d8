/*
 * workers.h - a few threads for jobs that wait for a disk, perhaps for long, so that the threads
 * that serve everybody never do.
 */
#ifndef KVFS_COMMON_IO_WORKERS_H
#define KVFS_COMMON_IO_WORKERS_H

#include <stdbool.h>

#include "common/io/loop.h"

struct workers;

/* Starts n threads. name: theirs, 15 bytes at most. 0, -ENOMEM, -EAGAIN. */
int workers_new(unsigned n, const char *name, struct workers **out);
/*
 * Queues a job. Any thread, including the workers themselves; never blocks. Jobs start in the order
 * in which they were posted, as many at a time as there are threads, and every job runs in the end.
 * The job is the poster's memory until fn begins.
 */
void workers_post(struct workers *w, struct loop_job *job);
/*
 * Asks all jobs to skip the work that they have not begun, so that workers_free() returns soon.
 * From then on, nothing may rely on being carried out.
 */
void workers_hurry(struct workers *w);
bool workers_hurried(const struct workers *w);
/* Runs all posted jobs, and those that they post, then joins the threads. NULL is allowed. */
void workers_free(struct workers *w);

#endif
