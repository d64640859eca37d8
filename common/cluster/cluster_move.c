/* cluster_move.c - waiting for the move of a directory. */
#include "common/cluster/cluster.h"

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
