/* headroom.c - refuses the copies of a snapshot once little room is left. */
#include "node/replica/headroom.h"

#include <errno.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "node/replica/replica_impl.h"

/* Half of what `kvctl status` calls low, so that warning comes first. */
#define KEPT_PART 20u
#define KEPT_LEN_MAX (UINT64_C(2) << 30)
/* What a database has just logged takes that room again when it is written out, and compacted. */
#define RECENT_FACTOR 2u
#define RECENT_LEN_MAX (UINT64_C(128) << 20)
#define RECENT_US 10000000u /* without a copy, after which none counts */
#define STEP_LEN (256 << 10)
#define STEP_US 100000u

static bool has_room(struct replica *r, uint64_t recent_len)
{
    struct store_stats stats = {0};

    if (r->opts.store->ops->stats(r->opts.store, &stats) < 0)
        return true;
    eviction_count_as_free(r->eviction, &stats);
    return stats.disk_room >= min_u64(stats.disk_total / KEPT_PART, KEPT_LEN_MAX) +
                                  RECENT_FACTOR * min_u64(recent_len, RECENT_LEN_MAX);
}

int headroom_check(struct replica_request *rq)
{
    struct headroom *h = &rq->r->headroom;

    /* Repair and ring changes copy what exists already. */
    if (key_class_of(rq->m.key) != KEY_SNAPSHOT || (rq->m.flags & MSG_RESTORE))
        return 0;
    if (h->left <= 0 || rq->arrived_us >= h->asked_us + STEP_US) {
        if (rq->arrived_us >= h->asked_us + RECENT_US)
            h->recent_len = 0;
        if (!has_room(rq->r, h->recent_len))
            return request_fail(rq, -ENOSPC, "no space: the rest of the disk is kept for clients");
        h->left = STEP_LEN;
        h->asked_us = rq->arrived_us;
    }
    h->left -= (int64_t)rq->total;
    h->recent_len += rq->total;
    return 0;
}
