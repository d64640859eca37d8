/* cluster_cut.c - runs a cut's operations on the I/O thread that owns the cut. */
#include "common/cluster/cluster_cut.h"

struct open_call {
    struct span prefix;
    struct cut **out;
};

static struct op *start_open(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    const struct open_call *call = ctx;

    return cut_open(c, call->prefix, call->out, done, arg);
}

int cluster_cut_open(struct cluster *c, struct span prefix, struct cut **out, struct err *why)
{
    return cluster_run(c, start_open, &(struct open_call){prefix, out}, NULL, why);
}

struct list_call {
    typeof(cut_list) *start;
    struct cut *cut;
    const struct cut_range *range;
    struct cut_page *out;
};

static struct op *start_list(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    const struct list_call *call = ctx;

    (void)c;
    return call->start(call->cut, call->range, call->out, done, arg);
}

int cluster_cut_list(struct cluster *c, struct cut *cut, const struct cut_range *range,
                     struct cut_page *out, struct err *why)
{
    return cluster_run(c, start_list, &(struct list_call){cut_list, cut, range, out}, NULL, why);
}

int cluster_cut_scan(struct cluster *c, struct cut *cut, const struct cut_range *range,
                     struct cut_page *out, struct err *why)
{
    return cluster_run(c, start_list, &(struct list_call){cut_scan, cut, range, out}, NULL, why);
}

static struct op *start_close(struct client *c, void *cut, op_done_fn *done, void *arg)
{
    (void)c;
    return cut_close(cut, done, arg);
}

void cluster_cut_close(struct cluster *c, struct cut *cut)
{
    if (cut != NULL)
        (void)cluster_run(c, start_close, cut, NULL, NULL);
}

static struct op *start_capture(struct client *c, void *args, op_done_fn *done, void *arg)
{
    return client_capture(c, args, done, arg);
}

int cluster_capture(struct cluster *c, struct capture_args *args, struct waiter *w, struct err *why)
{
    return cluster_run(c, start_capture, args, w, why);
}
