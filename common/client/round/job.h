/*
 * job.h - operations that consist of steps. A job waits for one child at a time, or for a window of
 * concurrent operations. Ending a job ends those operations too.
 *
 * A function that starts a job returns NULL when out of memory. The job borrows the arguments, and
 * may write the outputs, until done(). A child job has its parent's key and timeout.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_JOB_H
#define KVFS_COMMON_CLIENT_ROUND_JOB_H

#include "common/base/window.h"
#include "common/client/round/op.h"

struct job;
struct job_type {
    size_t size; /* the size of the struct whose first member is the job */
    enum op_scope scope;
    /* Called at the start, when woken, and after each successful child. */
    void (*step)(struct job *job);
    /* Releases what the job owns, before done(). May be NULL. */
    void (*finish)(struct job *job, int err);
};

struct job {
    struct op op;
    const struct job_type *type;
    struct op *child;
    struct window *window; /* may be NULL; window->owner is this job */
    struct list link;      /* in client.background, after job_in_background() */
    bool ending;
    struct err why;
    op_done_fn *done; /* may be NULL */
    void *arg;
};

/* These two return the job's struct, zeroed after its first member. The loop runs step() later. */
void *job_new(const struct job_type *type, struct client *c, struct span key, uint32_t timeout_ms);
void *job_new_child(const struct job_type *type, struct op *parent, op_done_fn *done, void *arg);
/* Creates a job without a deadline, whose children have their own. key may be empty. */
void *job_new_untimed(const struct job_type *type, struct client *c, struct span key,
                      op_done_fn *done, void *arg);
/* Ends and frees a job that has no child. */
void job_finish(struct job *job, int err);
/* Schedules the next step, so that the loop can run other work first. */
void job_yield(struct job *job);
/* Waits for a child, whose done() must lead to job_resume(). NULL ends the job with -ENOMEM. */
void job_await(struct job *job, struct op *child);
/*
 * Makes a new job wait for a child before its first step, and removes the job's deadline. If the
 * child is NULL, ends the job and returns false.
 */
bool job_begin_with(struct job *job, struct op *child);
/* The done() for a child. The waiting job, `arg`, takes its next step or ends with the error. */
void job_resume(void *arg, int err, const struct err *why);
/* Vacates a slot of a job's window. The job then takes a step, unless it waits for a child. */
void job_slot_ended(struct window_slot *slot);
/* Declares that nobody waits for the job: jobs_stop_background() ends it. */
void job_in_background(struct job *job);
void jobs_stop_background(struct client *c);

#endif
