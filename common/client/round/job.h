/*
 * job.h - operations that consist of steps. A job waits for one child at a time, or for a window of
 * operations, and ends those when it ends itself.
 *
 * A function that starts a job returns NULL when out of memory. Its arguments are borrowed, and its
 * outputs written, until done(). The job has its parent's key and timeout.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_JOB_H
#define KVFS_COMMON_CLIENT_ROUND_JOB_H

#include "common/base/window.h"
#include "common/client/round/op.h"

struct job;
struct job_type {
    size_t size; /* of a struct whose first member is the job */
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
    struct window *window; /* or NULL; the job is its owner */
    struct list link;      /* in client.background, if it is there */
    bool ending;
    struct err why;
    op_done_fn *done; /* may be NULL */
    void *arg;
};

/* These two return the zeroed struct of the type. Its first step follows from the loop. */
void *job_new(const struct job_type *type, struct client *c, struct span key, uint32_t timeout_ms);
void *job_new_child(const struct job_type *type, struct op *parent, op_done_fn *done, void *arg);
/* The same without a deadline, for a job whose children have their own. key may be empty. */
void *job_new_untimed(const struct job_type *type, struct client *c, struct span key,
                      op_done_fn *done, void *arg);
/* Ends and frees a job that has no child. */
void job_finish(struct job *job, int err);
/* Lets the loop serve others before the next step. */
void job_yield(struct job *job);
/* Waits for a child, whose done() must lead to job_resume(). NULL ends the job with -ENOMEM. */
void job_await(struct job *job, struct op *child);
/*
 * For a new job: drops its deadline, and waits for a child in place of its first step. False: the
 * child is NULL, and the job has ended.
 */
bool job_begin_with(struct job *job, struct op *child);
/* An op_done_fn whose arg is the waiting job: it takes its next step, or ends with the error. */
void job_resume(void *arg, int err, const struct err *why);
/* Vacates a slot of a job's window. The job then takes a step, unless it waits for a child. */
void job_slot_ended(struct window_slot *slot);
/* Declares that nobody waits for the job: jobs_stop_background() ends it. */
void job_in_background(struct job *job);
void jobs_stop_background(struct client *c);

#endif
