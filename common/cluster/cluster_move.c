/* cluster_move.c - waiting for the move of a directory. */
#include "common/cluster/cluster_move.h"

static struct op *start_await(struct client *c, void *args, op_done_fn *done, void *arg)
{
    return client_await_move(c, args, done, arg);
}

int cluster_await_move(struct cluster *c, const struct await_args *args, struct waiter *w,
                       struct err *why)
{
    struct await_args copy = *args;

    return cluster_run(c, start_await, &copy, w, why);
}

static struct op *start_check(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    return client_check_moves(c, ctx, done, arg);
}

int cluster_check_moves(struct cluster *c, struct move_check *mc, struct waiter *w, struct err *why)
{
    int err = cluster_run(c, start_check, mc, w, why);

    move_check_fini(mc); /* it may not have started */
    return err;
}

void cluster_check_moves_async(struct cluster *c, struct move_call *call, op_done_fn *done,
                               void *arg)
{
    bool is_empty = call->check.dirs.len == 0 && call->check.dirs.err == 0;
    int err = 0;

    call->check.met = false;
    call->run = (struct run_args){start_check, &call->check};
    if (!is_empty)
        err = cluster_run_async(c, &call->run, done, arg);
    if (is_empty || err < 0)
        done(arg, err, &(struct err){""});
}
