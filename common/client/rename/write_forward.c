/*
 * write_forward.c - a WRITE that follows a renamed file.
 *
 * A forward for the file is a failed condition, so the write is certain to have no effect on that
 * key. A READ then finds the end of the chain without disturbing the keys on the way, and a new
 * write begins there.
 */
#include "common/client/register/write.h"
#include "common/proto/rename_note.h"

#define MOVES_MAX 256U /* ends the chase if forwards form a cycle */

/* Not an errno, so that no edit returns it. */
#define FORWARDED (-5000)

enum chase_phase { CHASE_WRITE, CHASE_READ, CHASE_DONE };

struct chase {
    struct job job; /* has no deadline: each write and read has one */
    struct write_args args;
    write_done_fn *done;
    void *arg;

    enum chase_phase phase;
    unsigned n_moves;
    struct buf moved_to; /* empty: the file is sought under the job's key */
    struct write_result res;
};

static struct span key_of(const struct chase *ch)
{
    return buf_span(ch->moved_to.len > 0 ? &ch->moved_to : &ch->job.op.key);
}

static int edit_unless_moved(void *ctx, const struct record *cur, struct value cur_value,
                             struct draft *next)
{
    const struct chase *ch = ctx;
    struct span to;

    if (record_forward(cur, ch->args.file, &to))
        return FORWARDED;
    return ch->args.edit(ch->args.ctx, cur, cur_value, next);
}

static void on_written(void *arg, struct write_result *res)
{
    struct chase *ch = arg;

    if (res->err == FORWARDED) {
        ch->phase = CHASE_READ;
    } else {
        ch->phase = CHASE_DONE;
        write_result_take(&ch->res, res);
    }
    job_resume(ch, 0, NULL);
}

static void on_read(void *arg, struct read_result *res)
{
    struct chase *ch = arg;

    if (res->err == 0 && res->moved_to.len > 0) { /* otherwise it was renamed back */
        buf_fini(&ch->moved_to);
        ch->moved_to = res->moved_to;
        res->moved_to = (struct buf){0};
    }
    ch->phase = CHASE_WRITE;
    job_resume(ch, res->err, &res->why);
}

static struct op *start_write(struct chase *ch)
{
    struct write_args args = ch->args;

    args.key = key_of(ch);
    args.edit = edit_unless_moved;
    args.ctx = ch;
    return write_begin(ch->job.op.c, &args, on_written, ch);
}

static void chase_step(struct job *job)
{
    struct chase *ch = (struct chase *)job;
    struct read_args read = {
        .key = key_of(ch), .file = ch->args.file, .timeout_ms = ch->args.timeout_ms};

    switch (ch->phase) {
    case CHASE_WRITE:
        job_await(job, start_write(ch));
        break;
    case CHASE_READ:
        if (ch->n_moves++ < MOVES_MAX)
            job_await(job, client_read(job->op.c, &read, on_read, ch));
        else
            job_finish(job, err_set(&job->why, -ESTALE, "the file was renamed too often"));
        break;
    case CHASE_DONE:
        job_finish(job, 0);
        break;
    }
}

static void chase_finish(struct job *job, int err)
{
    struct chase *ch = (struct chase *)job;

    if (ch->phase != CHASE_DONE)
        ch->res = (struct write_result){.err = err, .certain = true, .why = job->why};
    ch->res.moved_to = ch->moved_to;
    ch->done(ch->arg, &ch->res);
    write_result_fini(&ch->res);
}

struct op *write_following(struct client *c, const struct write_args *args, write_done_fn *done,
                           void *arg)
{
    static const struct job_type type = {sizeof(struct chase), OP_OF_KEY, chase_step, chase_finish};
    struct chase *ch = job_new(&type, c, args->key, args->timeout_ms);

    if (ch == NULL)
        return NULL;
    ch->job.op.deadline_us = UINT64_MAX;
    ch->args = *args;
    ch->done = done;
    ch->arg = arg;
    return &ch->job.op;
}
