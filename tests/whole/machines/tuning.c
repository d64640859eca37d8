/*
 * tuning.c - shrinks the nodes' pages and batches in some worlds. A world has so few keys that
 * listings, bulk copies and collections would otherwise end in their first step.
 */
#include "node/replica/replica_impl.h"
#include "tests/whole/sched/replaces.h"
#include "tests/whole/world.h"

REPLACES(replica_open);
int __wrap_replica_open(const struct replica_opts *opts, struct replica **out, struct err *err)
{
    struct replica_opts tuned = *opts;

    tuned.collect_batch = world.page_len;
    return __real_replica_open(&tuned, out, err);
}

/* A node may end any page early, as it does for long keys. */
REPLACES(replica_perform);
int __wrap_replica_perform(struct replica_request *rq, struct reply *out)
{
    if (world.page_len != 0 && rq->m.limit > world.page_len)
        rq->m.limit = world.page_len;
    return __real_replica_perform(rq, out);
}
