/*
 * tuning.c - shrinks the nodes' pages and batches in some worlds. A world has so few keys that
 * listings, bulk copies and collections would otherwise end in their first step. Its links are
 * mostly too fast for deltas and excerpts, so some worlds use those regardless.
 */
#include <errno.h>

#include "common/client/blocks/encoding.h"
#include "node/replica/replica_impl.h"
#include "node/replica/staging.h"
#include "tests/whole/report/tally.h"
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

REPLACES(encoding_for_write);
enum delta_use __wrap_encoding_for_write(const struct health *h, struct span key, uint64_t now_us,
                                         size_t n_changes)
{
    if (world.encodings == ENCODINGS_MEASURED)
        return __real_encoding_for_write(h, key, now_us, n_changes);
    return chance(800) ? DELTAS_ALL : chance(500) ? DELTAS_ON_TRIAL : DELTAS_NONE;
}

REPLACES(encoding_prefers_excerpt);
bool __wrap_encoding_prefers_excerpt(const struct health *h, struct span key, uint64_t now_us)
{
    return world.encodings != ENCODINGS_MEASURED || __real_encoding_prefers_excerpt(h, key, now_us);
}

REPLACES(staging_expand);
int __wrap_staging_expand(struct replica_request *rq)
{
    bool has_deltas = rq->m.flags & MSG_DELTAS;

    if (__real_staging_expand(rq) < 0)
        return rq->err;
    tally_add(TOPIC_WORLD, "expanded deltas", has_deltas && !rq->lacks_blocks);
    tally_add(TOPIC_WORLD, "deltas without an origin", rq->lacks_blocks);
    return 0;
}

REPLACES(replica_fetch);
int __wrap_replica_fetch(struct replica_request *rq, struct reply *out)
{
    tally_add(TOPIC_WORLD, "excerpts", (rq->m.flags & MSG_EXCERPTS) != 0);
    return __real_replica_fetch(rq, out);
}
