/* each.c - a window of writes, which share requests and syncs. */
#include "common/client/keys/each.h"

#include "common/client/round/job.h"

#define WINDOW 64u

struct each {
    struct job job;
    struct each_args args;
    struct cursor left; /* the keys that are still to be started */
    struct window window;
    struct span keys[WINDOW]; /* by slot */
};

static void on_written(void *arg, struct write_result *res)
{
    struct window_slot *slot = arg;
    struct each *e = slot->window->owner;

    if (!e->args.ended(e->job.op.c, e->args.ctx, e->keys[slot->index], res))
        e->left = cursor_of((struct span){0});
    job_slot_ended(slot);
}

static void each_step(struct job *job)
{
    struct each *e = (struct each *)job;
    int err = 0;

    while (err == 0 && cursor_left(&e->left) > 0 && window_has_room(&e->window, 0)) {
        struct window_slot *slot = window_enter(&e->window, NULL, 0);
        struct span key = e->keys[slot->index] = cursor_bytes16(&e->left);

        err = window_begun(slot, e->args.start(job->op.c, e->args.ctx, key, on_written, slot));
    }
    if (err < 0 || e->window.n == 0)
        job_finish(job, err);
}

struct op *write_each(struct client *c, const struct each_args *args, op_done_fn *done, void *arg)
{
    static const struct job_type type = {sizeof(struct each), OP_OF_KEY, each_step, NULL};
    struct each *e = job_new_untimed(&type, c, (struct span){0}, done, arg);

    if (e == NULL)
        return NULL;
    e->job.window = &e->window;
    window_init(&e->window, e, WINDOW, 0);
    e->args = *args;
    e->left = cursor_of(args->keys);
    return &e->job.op;
}
