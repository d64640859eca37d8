/*
 * tuning.c - shrinks the nodes' pages and batches in some worlds. A world has so few keys that
 * listings, bulk copies and collections would otherwise end in their first step. Its links are
 * mostly too fast for deltas and excerpts, and its files too small for compression, so some worlds
 * use those regardless.
 */
#include <errno.h>

#include "common/client/blocks/compression.h"
#include "common/client/blocks/delivery.h"
#include "common/client/blocks/encoding.h"
#include "common/proto/encodings/compressed.h"
#include "node/replica/replica_impl.h"
#include "node/replica/staging.h"
#include "tests/whole/invariants/changes.h"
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

REPLACES(compression_choose);
bool __wrap_compression_choose(struct client *c, const struct lineup *replicas,
                               const struct block_batch *batch)
{
    if (world.encodings == ENCODINGS_MEASURED)
        return __real_compression_choose(c, replicas, batch);
    return batch->deltas_len == 0 && chance(800);
}

/* Keeps short lists compressed, or as if the node had stopped compressing since its last HELLO. */
REPLACES(delivery_use_plain);
int __wrap_delivery_use_plain(struct leg *leg)
{
    bool compresses = health_get(client_health(leg->round->c), leg->node).compresses;

    if (world.encodings == ENCODINGS_FORCED && chance(compresses ? 900 : 300))
        return 0;
    return __real_delivery_use_plain(leg);
}

REPLACES(block_list_expand);
int __wrap_block_list_expand(struct value *list)
{
    tally_add(TOPIC_WORLD, "compressed blocks that a client has read", 1);
    return __real_block_list_expand(list);
}

static void observe_copies(const struct replica_request *rq)
{
    struct block_list list;
    struct block b;

    if (rq->m.kind != MSG_STAGE || !(rq->m.flags & (MSG_FROM | MSG_RESTORE)) ||
        !replica_compresses(rq->r) || block_list_open(request_body(rq), &list) < 0)
        return;
    while (block_list_next(&list, &b))
        observe_block_copy(vt_process()->machine, &b);
}

REPLACES(staging_store);
int __wrap_staging_store(struct replica_request *rq, struct block_ref root)
{
    bool has_compressed = staging_has_compressed(rq), is_pull = rq->m.flags & MSG_FROM;
    int err;

    observe_copies(rq);
    err = __real_staging_store(rq, root);
    tally_add(TOPIC_WORLD, "compressed blocks that were sent", has_compressed && !is_pull);
    tally_add(TOPIC_WORLD, "compressed blocks that were pulled", has_compressed && is_pull);
    tally_add(TOPIC_WORLD, "compressed blocks that were refused", has_compressed && err == -EINVAL);
    return err;
}

REPLACES(staging_expand);
int __wrap_staging_expand(struct replica_request *rq)
{
    bool has_deltas = rq->m.flags & MSG_DELTAS;
    int err = __real_staging_expand(rq);

    tally_add(TOPIC_WORLD, "deltas to a shard", err == -EINPROGRESS);
    if (err < 0)
        return err;
    tally_add(TOPIC_WORLD, "expanded deltas", has_deltas && !rq->lacks_blocks);
    tally_add(TOPIC_WORLD, "deltas without an origin", rq->lacks_blocks);
    return 0;
}

REPLACES(replica_fetch);
int __wrap_replica_fetch(struct replica_request *rq, struct reply *out)
{
    tally_add(TOPIC_WORLD, "excerpts", (rq->m.flags & MSG_EXCERPTS) != 0);
    tally_add(TOPIC_WORLD, "reads of shards", rq->completions != NULL);
    return __real_replica_fetch(rq, out);
}
