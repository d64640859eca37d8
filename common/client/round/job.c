/* job.c - the life cycle of a job. */
#include "common/client/round/job.h"

#include <assert.h>
#include <stdlib.h>

static void job_wake(struct op *op)
{
    struct job *job = container_of(op, struct job, op);

    job->type->step(job);
}

static bool awaits_nodes(const struct job *job)
{
    return job->child != NULL || job->op.round != NULL ||
           (job->window != NULL && job->window->n > 0);
}

static void job_end(struct op *op, int err)
{
    struct job *job = container_of(op, struct job, op);

    if (err == -ETIMEDOUT && awaits_nodes(job) && op_renew_if_crowded_out(op))
        return;
    job->ending = true;
    if (job->child != NULL)
        op_end_now(job->child);
    else if (op->round != NULL)
        round_explain(op->round, &job->why);
    if (err == -ETIMEDOUT && job->why.msg[0] == '\0')
        err_set(&job->why, err, "timed out before the replicas could be asked");
    job_finish(job, err == -ETIMEDOUT ? -EHOSTDOWN : err);
}

void *job_new(const struct job_type *type, struct client *c, struct span key, uint32_t timeout_ms)
{
    struct job *job = calloc(1, type->size);

    if (job == NULL || op_init(&job->op, c, key, type->scope, timeout_ms, 0) < 0) {
        free(job);
        return NULL;
    }
    job->type = type;
    list_init(&job->link);
    job->op.on_wake = job_wake;
    job->op.on_end = job_end;
    job->op.on_restart = op_restart;
    job_yield(job);
    return job;
}

void *job_new_child(const struct job_type *type, struct op *parent, op_done_fn *done, void *arg)
{
    struct job *job = job_new(type, parent->c, buf_span(&parent->key), op_timeout_ms(parent));

    if (job != NULL) {
        job->op.parent = parent;
        job->op.exempt = parent->exempt;
        job->done = done;
        job->arg = arg;
    }
    return job;
}

void *job_new_untimed(const struct job_type *type, struct client *c, struct span key,
                      op_done_fn *done, void *arg)
{
    struct job *job = job_new(type, c, key, 0);

    if (job != NULL) {
        job->op.deadline_us = UINT64_MAX;
        job->done = done;
        job->arg = arg;
    }
    return job;
}

void job_finish(struct job *job, int err)
{
    assert(job->child == NULL);
    round_drop(&job->op);
    if (err == 0)
        job->why.msg[0] = '\0';
    job->ending = true;
    while (job->window != NULL && job->window->n > 0)
        op_end_now(window_next(job->window, NULL)->op);
    list_remove(&job->link);
    if (job->type->finish != NULL)
        job->type->finish(job, err);
    if (job->done != NULL)
        job->done(job->arg, err, &job->why);
    op_fini(&job->op);
    free(job);
}

void job_yield(struct job *job)
{
    op_wake_at(&job->op, transport_now_us(job->op.c->opts.transport));
}

void job_await(struct job *job, struct op *child)
{
    job->child = child;
    if (child != NULL)
        child->parent = &job->op;
    else
        job_finish(job, -ENOMEM);
}

bool job_begin_with(struct job *job, struct op *child)
{
    job->op.deadline_us = UINT64_MAX;
    op_wake_at(&job->op, UINT64_MAX);
    job_await(job, child);
    return child != NULL;
}

void job_resume(void *arg, int err, const struct err *why)
{
    struct job *job = arg;

    job->child = NULL;
    if (err < 0)
        job->why = *why;
    if (job->ending)
        return;
    if (err < 0)
        job_finish(job, err);
    else
        job->type->step(job);
}

void job_slot_ended(struct window_slot *slot)
{
    struct job *job = window_leave(slot);

    if (!job->ending && job->child == NULL)
        job_yield(job);
}

void job_in_background(struct job *job)
{
    list_insert(&job->op.c->background, &job->link);
}

void jobs_stop_background(struct client *c)
{
    while (!list_empty(&c->background))
        op_end_now(&container_of(c->background.next, struct job, link)->op);
}
