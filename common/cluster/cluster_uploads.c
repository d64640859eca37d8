/* cluster_uploads.c - runs a sweep of uploads on an I/O thread. */
#include "common/cluster/cluster_uploads.h"

static struct op *start_sweep(struct client *c, void *sweep, op_done_fn *done, void *arg)
{
    return client_sweep_uploads(c, sweep, done, arg);
}

int cluster_sweep_uploads(struct cluster *c, struct upload_sweep *s, struct waiter *w,
                          struct err *why)
{
    return cluster_run(c, start_sweep, s, w, why);
}
