/*
 * format1.c - the fallback for a cluster that has not been upgraded. Its nodes store only whole,
 * flat values, so a patch is expanded in this process, and staging goes to a temporary file.
 */
#include "common/client/format1/format1.h"

#include <inttypes.h>

bool format1_in_use(const struct client *c)
{
    return health_format(c->opts.health) < 2;
}

struct op *format1_expand(struct op *parent, const struct flatten_args *args, job_done_fn *done,
                          void *arg)
{
    uint64_t size = args->overlay->size, size_max = parent->c->opts.flat_size_max;
    struct op *op = flatten(parent, args, done, arg);

    if (op != NULL && size_max != 0 && size > size_max)
        op_fail_soon(op, err_set(&container_of(op, struct job, op)->why, -EFBIG,
                                 "the value has %" PRIu64 " bytes; the limit is %" PRIu64
                                 " until the cluster is upgraded (POST /admin/upgrade)",
                                 size, size_max));
    return op;
}
