/* each.c - a window of writes, which share requests and syncs. */
#include "common/client/keys/each.h"

#include "common/client/round/job.h"

#define WINDOW 64u

struct slot {
    struct each *each;
    struct op *op; /* NULL: the slot is free */
    struct span key;
};

struct each {
    struct job job;
    struct each_args args;
    struct cursor left; /* the keys that are still to be started */
    unsigned n_running;
    struct slot slots[WINDOW];
};

static void on_written(void *arg, struct write_result *res)
{
    struct slot *slot = arg;
    struct each *e = slot->each;

    slot->op = NULL;
    e->n_running--;
    if (!e->args.ended(e->job.op.c, e->args.ctx, slot->key, res))
        e->left = cursor_of((struct span){0});
    if (!e->job.ending)
        job_yield(&e->job);
}

static void each_step(struct job *job)
{
    struct each *e = (struct each *)job;

    for (struct slot *slot = e->slots; slot < e->slots + WINDOW; slot++) {
        if (slot->op != NULL || cursor_left(&e->left) == 0)
            continue;
        *slot = (struct slot){.each = e, .key = cursor_bytes16(&e->left)};
        slot->op = e->args.start(job->op.c, e->args.ctx, slot->key, on_written, slot);
        if (slot->op == NULL) {
            job_finish(job, -ENOMEM);
            return;
        }
        e->n_running++;
    }
    if (e->n_running == 0)
        job_finish(job, 0);
}

static void each_finish(struct job *job, int err)
{
    struct each *e = (struct each *)job;

    (void)err;
    job->ending = true;
    for (struct slot *slot = e->slots; slot < e->slots + WINDOW; slot++) {
        if (slot->op != NULL)
            op_end_now(slot->op);
    }
}

struct op *write_each(struct client *c, const struct each_args *args, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct each), OP_OF_KEY, each_step, each_finish};
    struct each *e = job_new_untimed(&type, c, done, arg);

    if (e == NULL)
        return NULL;
    e->args = *args;
    e->left = cursor_of(args->keys);
    return &e->job.op;
}
