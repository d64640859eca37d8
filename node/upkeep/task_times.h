/*
 * task_times.h - carries the time for which background tasks have been unfinished (bg_task.h) from
 * one process to the next, so that restarts cannot hide a task that never finishes. All calls but
 * the last block on the disk, on one thread at a time. A failure only delays a report.
 */
#ifndef KVFS_NODE_UPKEEP_TASK_TIMES_H
#define KVFS_NODE_UPKEEP_TASK_TIMES_H

#include "common/base/bg_task.h"
#include "node/store/store.h"

/* The caller sets the first five, which are borrowed, and zeroes the rest. */
struct task_times {
    struct store *store;
    unsigned n; /* elements in each of the arrays */
    struct bg_task *tasks;
    const struct bg_type *types;
    const uint64_t *limits_us; /* 0: that task is not watched */

    struct buf saved;
};

/* Gives each watched task its limit and its stored time. Call before the tasks start. */
void task_times_load(struct task_times *t);
/* Saves the times in coarse units, so that a node whose tasks finish promptly writes nothing. */
int task_times_step(struct task_times *t, struct bg_step *step);
void task_times_save(struct task_times *t); /* in seconds, after the tasks have stopped */
void task_times_fini(struct task_times *t);

#endif
