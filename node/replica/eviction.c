/*
 * eviction.c - a *sweep* walks the entries, erases the dead ones, and counts the others by age. It
 * follows a change of the policy, and a horizon that has passed the oldest entry. Under a shortage
 * the ages of the last sweep give the next horizon.
 *
 * The blocks of erased entries are *pending* until the collector has dropped them. They count as
 * room meanwhile, or one shortage would empty the whole trash. So do retired blocks, while their
 * release is near. While parity is held up, only blocks without a pledge can be freed.
 */
#include "node/replica/eviction.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "common/proto/removal.h"
#include "node/replica/replica_impl.h"
#include "node/replica/tables/walk_cost.h"
#include "node/replica/trash/ages.h"
#include "node/replica/trash/appraisal.h"
#include "node/store/feature.h"
#include "node/store/lending.h"

#define FREE_PART 10U /* of the disk is kept free, up to ... */
#define FREE_LEN_MAX (UINT64_C(64) << 30)
#define MEMORY_PART 10U
#define MEMORY_KEY_LEN 512U     /* what Redis takes for a key, beyond its bytes */
#define ENTRIES_MAX 1000000U    /* unless there are more other records */
#define TRIFLE_LEN (256U << 10) /* of records and small values: no write waits for less */
#define MARGIN_MAX (32U << 20)  /* beyond a write's own bytes, for the writes beside it */
#define CREDIT_MIN (64U << 10)  /* bytes that are admitted between two looks at the room */
#define CREDIT_MAX (16U << 20)
#define COMPACT_LEN (64U << 20) /* bounds a compaction, for which writes may wait */
#define COMPACT_PART 16U        /* of that must be erased */
/* Erasing takes room itself, in the store's log and in tables that are not yet written out. */
#define TOLL_PART 32U
#define TOLL_LEN_MIN (2U << 20)
#define TOLL_LEN_MAX (256U << 20)
#define FLUSH_LEN (4U << 20) /* of new small values: worth writing out for a client */
#define WAIT_US 1000000U     /* of a write; clients allow for as much collection */
#define CATCH_UP_US 400000U
#define TICK_US 1000000U
#define URGENT_TICK_US 50000U
#define SETTLE_US 120000000U /* the store's tables follow a change within this time */
#define STEP_REST 4U         /* a step is followed by a pause of so many times its length */
#define WALK_REST 32U        /* likewise for a whole sweep or appraisal */

/* These only grow. */
struct flows {
    struct bulk arrived, erased;
};

/* The store at one moment, for telling what has changed since. */
struct mark {
    struct flows flows;
    int64_t named, stored; /* see struct block_stats */
    uint64_t saved;        /* by sharding */
};

struct sweep {
    enum { SWEEP_NONE, SWEEP_BY_POLICY, SWEEP_FOR_ROOM } kind;
    uint64_t postdated_us; /* it also erases the entries that are dated after this */
    uint64_t begun_us;
    struct buf pos;
    struct flows flows; /* as it began */
    struct ages ages;
    /* Since the last compaction: */
    struct buf from;
    uint64_t walked_len, erased_len;
};

struct pending {
    uint64_t len;
    uint64_t promised_len; /* of that: what an appraisal has vouched for */
    uint64_t erased_us, n_collected;
    struct collection collection; /* {0}: none was asked for since the last erasure */
};

struct eviction {
    struct replica *r;
    struct store *store;
    struct pass_request request;
    _Atomic int64_t credit;        /* see eviction_admit() */
    _Atomic int64_t time_ahead_us; /* of the cluster's time over the monotonic, which never jumps */
    _Atomic bool awaits_compaction; /* erased entries still take their room */

    pthread_mutex_t step_lock; /* held for a step; before the replica's other locks */
    struct sweep sweep;        /* under way, or else the last */
    uint64_t swept_serial;
    uint64_t sweep_us;           /* no sweep for room begins earlier, unless it is urgent */
    struct appraisal *appraisal; /* under way, or NULL */
    struct mark appraising;      /* as that began */
    uint64_t appraisal_busy_us, appraised_us, appraise_us;
    uint64_t settled_us, flushed_len;
    struct flows settling;  /* as of the last change that was seen */
    struct collection help; /* see eviction_help(); {0}: none is under way */

    pthread_mutex_t lock; /* innermost; for the rest, most of which only a step changes */
    bool is_counted;
    struct bulk total;
    struct flows flows;
    uint64_t oldest_us, oldest_arrival_us; /* of all entries; of those since the sweep began */
    struct pending pending;
    bool is_appraised;
    struct appraised appraised;
    struct mark appraised_at;
    uint64_t tables_len; /* what the store says that the entries' keys take */
};

static uint64_t minus_or_zero(uint64_t a, uint64_t b)
{
    return a - min_u64(a, b);
}

static uint64_t scaled(uint64_t n, uint64_t part, uint64_t whole)
{
    return (uint64_t)((double)n * (double)part / (double)whole);
}

static uint64_t cluster_time_us(const struct eviction *e)
{
    return replica_now_us(e->r) + (uint64_t)e->time_ahead_us;
}

/* --- figures ---------------------------------------------------------------------------------- */

void eviction_count(struct eviction *e, struct span key, const struct record *from,
                    const struct record *to)
{
    struct bulk before = bulk_of(key, from), after = bulk_of(key, to);
    struct trash_place place;

    pthread_mutex_lock(&e->lock);
    e->total = bulk_minus(bulk_plus(e->total, after), before);
    e->flows.arrived = bulk_plus(e->flows.arrived, bulk_minus(after, before));
    e->flows.erased = bulk_plus(e->flows.erased, bulk_minus(before, after));
    if (after.n > 0 && key_trash_place(key, &place)) {
        e->oldest_us = min_u64(e->oldest_us, stamp_time_us(place.stamp));
        e->oldest_arrival_us = min_u64(e->oldest_arrival_us, stamp_time_us(place.stamp));
    }
    pthread_mutex_unlock(&e->lock);
}

static struct mark mark_locked(const struct eviction *e)
{
    return (struct mark){e->flows, e->r->blocks.bytes_named, (int64_t)e->r->blocks.bytes_stored,
                         e->r->parity.bytes_saved};
}

/* Whatever records have come to name without storing it, as in an undo, may be the trash's. */
static uint64_t tree_gain_locked(const struct eviction *e)
{
    const struct mark *then = &e->appraised_at;
    struct mark now = mark_locked(e);
    uint64_t erased = now.flows.erased.tree_len - then->flows.erased.tree_len;
    int64_t shared = (now.named - then->named) + (int64_t)erased - (now.stored - then->stored);

    return minus_or_zero(e->r->parity.is_held_up ? e->appraised.unpledged_gain : e->appraised.gain,
                         erased + (shared > 0 ? (uint64_t)shared : 0) + now.saved - then->saved);
}

/* True if the entries' trees, and their shards, are as the last appraisal has found them. */
static bool is_appraisal_current(struct eviction *e)
{
    const struct mark *then = &e->appraised_at;
    bool is_current;

    pthread_mutex_lock(&e->lock);
    is_current = e->is_appraised && then->flows.arrived.tree_len == e->flows.arrived.tree_len &&
                 then->flows.erased.tree_len == e->flows.erased.tree_len &&
                 then->saved == e->r->parity.bytes_saved;
    pthread_mutex_unlock(&e->lock);
    return is_current;
}

/* Any block that the collector has dropped since may be one of them. */
static uint64_t collected_len_locked(const struct eviction *e)
{
    return (e->r->blocks.n_collected - e->pending.n_collected) * BLOCK_LEN_MAX;
}

struct gain {
    uint64_t of_tables, of_blocks;
};

static struct gain gain_of(struct eviction *e)
{
    struct gain g;

    pthread_mutex_lock(&e->lock);
    g.of_tables = min_u64(e->total.record_len + e->total.flat_len, e->tables_len);
    g.of_blocks =
        tree_gain_locked(e) + minus_or_zero(e->pending.promised_len, collected_len_locked(e));
    pthread_mutex_unlock(&e->lock);
    g.of_blocks += parity_awaited_len(&e->r->parity);
    return g;
}

uint64_t eviction_gain(struct eviction *e)
{
    struct gain g = gain_of(e);

    return g.of_tables + g.of_blocks;
}

void eviction_count_as_free(struct eviction *e, struct store_stats *stats)
{
    struct gain g = gain_of(e);
    uint64_t len = min_u64(g.of_tables + g.of_blocks, stats->n_bytes);
    uint64_t toll = min_u64(TOLL_LEN_MIN + len / TOLL_PART, TOLL_LEN_MAX);
    uint64_t room = minus_or_zero(len + min_u64(g.of_tables, stats->n_doubled), toll);

    stats->n_bytes -= len;
    stats->disk_free = min_u64(stats->disk_free + len, stats->disk_total);
    stats->disk_room = min_u64(stats->disk_room + room, stats->disk_free);
}

/* What a step goes by. */
struct figures {
    struct bulk total;
    struct mark mark;
    uint64_t pending_len, oldest_us;
    bool is_counted;
    uint64_t awaited_len; /* of retired blocks */
};

static struct figures figures_of(struct eviction *e)
{
    struct figures f;

    pthread_mutex_lock(&e->lock);
    f = (struct figures){e->total, mark_locked(e),
                         minus_or_zero(e->pending.len, collected_len_locked(e)), e->oldest_us,
                         .is_counted = e->is_counted};
    pthread_mutex_unlock(&e->lock);
    f.awaited_len = parity_awaited_len(&e->r->parity);
    return f;
}

uint64_t eviction_n_entries(struct eviction *e)
{
    return figures_of(e).total.n;
}

uint64_t eviction_tree_len(struct eviction *e)
{
    return figures_of(e).total.tree_len;
}

bool eviction_may_have_entries(struct eviction *e)
{
    struct figures f = figures_of(e);

    return !f.is_counted || f.total.n > 0;
}

bool eviction_would_spend_reserve(struct eviction *e)
{
    return e->store->ops->reserve_is_at_stake != NULL &&
           e->store->ops->reserve_is_at_stake(e->store);
}

/* True if eviction can still make room. */
static bool has_trash(struct eviction *e)
{
    struct figures f = figures_of(e);

    if (f.awaited_len > 0 || e->awaits_compaction)
        return true;
    if (e->r->parity.is_held_up && f.is_counted && f.pending_len == 0 && is_appraisal_current(e))
        return eviction_gain(e) >= TRIFLE_LEN;
    return retention_serial(e->r->retention) != 0 &&
           (!f.is_counted || f.pending_len > 0 || f.total.tree_len > 0 ||
            bulk_len(f.total) >= TRIFLE_LEN);
}

/* --- sweeps ----------------------------------------------------------------------------------- */

static enum erase_verdict judge(void *arg, struct span key, struct span record, struct buf *skip_to)
{
    struct eviction *e = arg;
    struct sweep *w = &e->sweep;
    struct bulk bulk = {.n = 1};
    struct trash_place place;
    struct record rec;

    (void)skip_to;
    if (record_decode(record, key, &rec) == 0)
        bulk = bulk_of(key, &rec);
    w->walked_len += bulk.record_len + bulk.flat_len;
    if (!key_trash_place(key, &place) || stamp_time_us(place.stamp) > w->postdated_us ||
        retention_is_dead(e->r->retention, place.name, stamp_time_us(place.stamp))) {
        w->erased_len += bulk.record_len + bulk.flat_len;
        e->awaits_compaction = w->erased_len >= TRIFLE_LEN;
        return ERASE_IT;
    }
    ages_add(&w->ages, stamp_time_us(place.stamp), bulk);
    return ERASE_NOT;
}

static void sweep_begin(struct eviction *e, bool is_for_room, uint64_t postdated_us)
{
    struct sweep *w = &e->sweep;
    uint64_t serial = retention_serial(e->r->retention);

    if (serial != e->swept_serial) { /* waits for entries that the last policy has admitted */
        promises_lock_all(e->r->promises);
        promises_unlock_all(e->r->promises);
    }
    e->swept_serial = serial;
    w->kind = is_for_room ? SWEEP_FOR_ROOM : SWEEP_BY_POLICY;
    w->postdated_us = postdated_us;
    w->begun_us = replica_now_us(e->r);
    w->walked_len = w->erased_len = 0;
    memset(&w->ages, 0, sizeof(w->ages));
    w->ages.now_us = cluster_time_us(e);
    buf_clear(&w->from);
    pthread_mutex_lock(&e->lock);
    w->flows = e->flows;
    e->oldest_arrival_us = UINT64_MAX;
    pthread_mutex_unlock(&e->lock);
}

/* An entry that has arrived ahead of the walk counts twice, until the next sweep. */
static void sweep_end(struct eviction *e)
{
    struct sweep *w = &e->sweep;
    uint64_t now_us = replica_now_us(e->r);

    if (w->kind == SWEEP_FOR_ROOM) /* or frequent other sweeps would keep the limits from acting */
        e->sweep_us = now_us + TICK_US + WALK_REST * (now_us - w->begun_us);
    w->kind = SWEEP_NONE;
    pthread_mutex_lock(&e->lock);
    e->is_counted = true;
    e->total = bulk_plus(w->ages.total, bulk_minus(e->flows.arrived, w->flows.arrived));
    e->oldest_us =
        min_u64(w->ages.total.n > 0 ? w->ages.oldest_us : UINT64_MAX, e->oldest_arrival_us);
    pthread_mutex_unlock(&e->lock);
}

/* before: the figures and the trees' gain, as they were before some entries were erased. */
static void add_pending(struct eviction *e, struct flows before, uint64_t gain)
{
    struct pending *p = &e->pending;
    uint64_t len, collected;

    pthread_mutex_lock(&e->lock);
    len = e->flows.erased.tree_len - before.erased.tree_len;
    if (len > 0) {
        if (e->appraised.tree_len > 0)
            len = scaled(len, e->appraised.gain, e->appraised.tree_len);
        collected = collected_len_locked(e);
        *p = (struct pending){.len = minus_or_zero(p->len, collected) + max_u64(len, 1),
                              .promised_len =
                                  minus_or_zero(p->promised_len, collected) + min_u64(len, gain),
                              .erased_us = replica_now_us(e->r),
                              .n_collected = e->r->blocks.n_collected};
    }
    pthread_mutex_unlock(&e->lock);
}

/* The store would do so only in a lull. A sweep that follows a full peer may need it too. */
static void compact(struct eviction *e)
{
    struct sweep *w = &e->sweep;

    if (w->pos.len > 0 && w->walked_len < COMPACT_LEN)
        return;
    if (e->store->ops->compact != NULL &&
        w->erased_len >= max_u64(TRIFLE_LEN, w->walked_len / COMPACT_PART))
        e->store->ops->compact(e->store,
                               w->from.len > 0 ? buf_span(&w->from) : key_rules(KEY_TRASH)->prefix,
                               w->pos.len > 0 ? buf_span(&w->pos) : TRASH_KEYS_END);
    buf_set(&w->from, buf_span(&w->pos));
    w->walked_len = w->erased_len = 0;
    e->awaits_compaction = false;
}

static int sweep_step(struct eviction *e)
{
    struct flows before;
    uint64_t gain;
    int ret;

    pthread_mutex_lock(&e->lock);
    before = e->flows;
    gain = tree_gain_locked(e);
    pthread_mutex_unlock(&e->lock);
    ret = replica_erase_dead(e->r, KEY_TRASH, judge, e, &e->sweep.pos);
    add_pending(e, before, gain);
    if (ret < 0) {
        e->sweep.kind = SWEEP_NONE;
        e->swept_serial = 0; /* so it is repeated */
        e->awaits_compaction = false;
        return ret;
    }
    compact(e);
    if (e->sweep.pos.len == 0)
        sweep_end(e);
    return 1;
}

/* --- shortages -------------------------------------------------------------------------------- */

struct need {
    enum shortage why;
    struct excess excess;
    bool is_short;  /* of free room, whatever is pending */
    bool is_urgent; /* the collector must not wait for leases */
    bool is_waited_for;
};

static uint64_t free_len_min(const struct store_stats *stats)
{
    return min_u64(stats->disk_total / FREE_PART, FREE_LEN_MAX);
}

enum room_level eviction_room_level(struct eviction *e)
{
    struct store_stats stats = {0};

    (void)e->store->ops->stats(e->store, &stats);
    if (stats.disk_room < free_len_min(&stats) / 2 || collector_disk_is_full(e->r->collector))
        return ROOM_URGENT;
    return stats.disk_room < free_len_min(&stats) ? ROOM_SHORT : ROOM_AMPLE;
}

static uint64_t trash_len_max(const struct eviction *e, const struct store_stats *stats)
{
    bool is_in_memory = strcmp(e->store->ops->kind, "rocksdb") != 0;

    return is_in_memory && stats->disk_total > 0 ? stats->disk_total / MEMORY_PART : UINT64_MAX;
}

/* wanted: the room for which a write waits; else 0. */
static struct need find_need(const struct eviction *e, const struct figures *f,
                             const struct store_stats *stats, uint64_t wanted)
{
    uint64_t least = free_len_min(stats), room = stats->disk_room + f->pending_len + f->awaited_len;
    uint64_t n_max = max_u64(ENTRIES_MAX, minus_or_zero(stats->n_keys, f->total.n));
    uint64_t memory_len = bulk_len(f->total) + f->total.n * MEMORY_KEY_LEN;
    struct need need = {.is_short = stats->disk_room < max_u64(least, wanted),
                        .is_urgent = stats->disk_room < max_u64(least / 2, wanted),
                        .is_waited_for = stats->disk_room < wanted};

    if (room < wanted && f->total.n > 0) {
        need.why = SHORTAGE_DISK;
        need.excess = (struct excess){.len = max_u64(least, wanted) - room};
    } else if (room < least && bulk_contents_len(f->total) > 0) {
        need.why = SHORTAGE_DISK;
        need.excess = (struct excess){.len = least + least / 4 - room, .spares_authors = true};
    } else if (memory_len > trash_len_max(e, stats)) {
        need.why = SHORTAGE_MEMORY;
        need.excess.len =
            1 + scaled(bulk_len(f->total), memory_len - trash_len_max(e, stats), memory_len);
    } else if (f->total.n > n_max) {
        need.why = SHORTAGE_ENTRIES;
        need.excess.n = f->total.n - n_max;
    }
    return need;
}

/* New contents are omitted if they would only push out all others, and then go themselves. */
static void limit_contents(struct eviction *e, const struct figures *f,
                           const struct store_stats *stats)
{
    bool stays_short =
        stats->disk_room + f->pending_len + f->awaited_len + bulk_contents_len(f->total) <
        free_len_min(stats);

    retention_limit(e->r->retention, stays_short ? 0 : trash_len_max(e, stats));
}

/* Returns false if nothing can be done now. */
static bool shorten(struct eviction *e, const struct figures *f, const struct need *need)
{
    const struct sweep *last = &e->sweep;
    uint64_t horizon_us = ages_choose_horizon(&last->ages, need->excess);
    uint64_t now_us = replica_now_us(e->r), time_us = cluster_time_us(e);
    bool may_tell_more =
        f->mark.flows.arrived.n != last->flows.arrived.n || last->ages.n_postdated > 0;

    if (!need->is_urgent && now_us < e->sweep_us) /* the store's figures may lag, too */
        return false;
    if (horizon_us > retention_horizon_us(e->r->retention) && horizon_us <= time_us) {
        (void)retention_shorten(e->r->retention, horizon_us, need->why, time_us);
        sweep_begin(e, true, UINT64_MAX);
        return true;
    }
    if (!may_tell_more && horizon_us == 0)
        return false;
    if (now_us < (need->is_waited_for ? last->begun_us + URGENT_TICK_US : e->sweep_us))
        return false;
    /* No horizon reaches what a wrong clock has dated. */
    sweep_begin(e, true, need->is_waited_for ? time_us + TRASH_LEAD_MAX_US : UINT64_MAX);
    return true;
}

/* Follows the pending blocks, and collects them if need be. Returns false if it has not worked. */
static bool collect(struct eviction *e, const struct figures *f, const struct need *need)
{
    struct collector *c = e->r->collector;
    struct pending *p = &e->pending;
    bool has_leases = replica_now_us(e->r) < p->erased_us + e->r->opts.lease_us + 2 * TICK_US;
    bool is_asked = p->collection.number != 0;

    if (p->len == 0)
        return false;
    if (f->pending_len == 0 ||
        (is_asked ? collector_has_served(c, p->collection) : !has_leases && !need->is_short)) {
        pthread_mutex_lock(&e->lock);
        *p = (struct pending){0};
        pthread_mutex_unlock(&e->lock);
        return true;
    }
    if (!is_asked && (need->is_urgent || !has_leases))
        p->collection = collector_ask(c, need->is_urgent ? DISK_LOW : DISK_OK);
    if (!need->is_urgent)
        return false;
    if (collector_hurry(c) || collector_has_served(c, p->collection))
        return true;
    if (need->is_waited_for) /* a recent start or a backup holds it up, as on any full disk */
        collector_reclaim(c);
    return false;
}

static int appraise_now_locked(struct eviction *e);

/* While parity is held up, the oldest entries may go for nothing. So it looks first. */
static int shorten_if_useful(struct eviction *e, const struct figures *f, const struct need *need)
{
    if (need->why != SHORTAGE_DISK || !e->r->parity.is_held_up)
        return shorten(e, f, need);
    if (!is_appraisal_current(e))
        return need->is_waited_for ? appraise_now_locked(e) : 0;
    return eviction_gain(e) >= (need->is_waited_for ? TRIFLE_LEN : need->excess.len) &&
           shorten(e, f, need);
}

/* Returns 1 if it has worked, 0 if there is nothing to do now, or -errno. */
static int evict_step_locked(struct eviction *e, uint64_t wanted)
{
    struct retention *t = e->r->retention;
    struct figures f = figures_of(e);
    struct store_stats stats = {0};
    struct need need;

    if (e->sweep.kind != SWEEP_NONE)
        return sweep_step(e);
    if (retention_serial(t) == 0)
        return 0;
    if (e->store->ops->stats(e->store, &stats) < 0)
        stats = (struct store_stats){0};
    need = find_need(e, &f, &stats, stats.disk_total > 0 ? wanted : 0);
    if (e->swept_serial != retention_serial(t) || f.oldest_us < retention_horizon_us(t)) {
        sweep_begin(e, need.is_short, UINT64_MAX);
        return 1;
    }
    limit_contents(e, &f, &stats);
    if (collect(e, &f, &need))
        return 1;
    return need.why != SHORTAGE_NONE ? shorten_if_useful(e, &f, &need) : 0;
}

/* --- appraising ------------------------------------------------------------------------------- */

static uint64_t change_between(const struct mark *a, const struct mark *b)
{
    return b->flows.arrived.tree_len - a->flows.arrived.tree_len + b->flows.erased.tree_len -
           a->flows.erased.tree_len + (uint64_t)llabs(b->named - a->named) + b->saved - a->saved;
}

/* An appraisal costs as much as a cycle of the collector, so it is due for as many bytes. */
static bool is_appraisal_due(struct eviction *e, const struct figures *f, bool is_hurried)
{
    uint64_t change = change_between(&e->appraised_at, &f->mark), now_us = replica_now_us(e->r);

    if (f->total.tree_len == 0)
        return e->appraised.tree_len > 0;
    if (e->appraised_us != 0 && (change == 0 || (!is_hurried && now_us < e->appraise_us)))
        return false;
    return walk_is_due(replica_walk_cost(e->r) + walk_cost(0, replica_n_bytes(e->r)),
                       change / WALK_BYTES_GAIN, e->appraised_us, now_us);
}

static int appraisal_begin(struct eviction *e)
{
    struct figures f = figures_of(e);

    appraisal_free(e->appraisal);
    e->appraisal = appraisal_new(e->store, f.total.tree_len);
    e->appraising = f.mark;
    e->appraisal_busy_us = 0;
    return e->appraisal != NULL ? 1 : -ENOMEM;
}

/* Returns as evict_step_locked() does. */
static int appraise_step_locked(struct eviction *e, bool is_hurried)
{
    uint64_t start_us = replica_now_us(e->r);
    struct figures f = figures_of(e);
    struct appraised result;
    int ret;

    if (e->appraisal == NULL)
        return is_appraisal_due(e, &f, is_hurried) ? appraisal_begin(e) : 0;
    ret = appraisal_step(e->appraisal, &result);
    e->appraisal_busy_us += replica_now_us(e->r) - start_us;
    if (ret == 0)
        return 1;
    appraisal_free(e->appraisal);
    e->appraisal = NULL;
    if (ret < 0)
        return ret;
    e->appraised_us = replica_now_us(e->r);
    e->appraise_us = e->appraised_us + WALK_REST * e->appraisal_busy_us;
    pthread_mutex_lock(&e->lock);
    e->is_appraised = true;
    e->appraised = result;
    e->appraised_at = e->appraising;
    pthread_mutex_unlock(&e->lock);
    return 1;
}

static int appraise_now_locked(struct eviction *e)
{
    return e->appraisal == NULL ? appraisal_begin(e) : appraise_step_locked(e, true);
}

/* The tables may be compressed. They are not asked for ever, since that may wake the disk. */
static void measure_tables_locked(struct eviction *e)
{
    struct flows flows = figures_of(e).mark.flows;
    uint64_t now_us = replica_now_us(e->r), len;

    if (e->store->ops->range_len == NULL)
        return;
    if (e->settled_us == 0 || memcmp(&flows, &e->settling, sizeof(flows)) != 0)
        e->settled_us = now_us + SETTLE_US;
    e->settling = flows;
    if (now_us >= e->settled_us || !feature_is_used(e->store, FEATURE_TRASH))
        return;
    len = e->store->ops->range_len(e->store, key_rules(KEY_TRASH)->prefix, TRASH_KEYS_END);
    pthread_mutex_lock(&e->lock);
    if (len != e->tables_len) /* inherited values may still be arriving */
        e->settled_us = now_us + SETTLE_US;
    e->tables_len = len;
    pthread_mutex_unlock(&e->lock);
}

/* --- for requests ----------------------------------------------------------------------------- */

static int evict_step(struct eviction *e, uint64_t wanted)
{
    int ret;

    pthread_mutex_lock(&e->step_lock);
    ret = evict_step_locked(e, wanted);
    pthread_mutex_unlock(&e->step_lock);
    return ret;
}

/* Evicts for a while, until so much room is free. Leaves the last figures in *stats. */
static int await_room(struct eviction *e, uint64_t wanted, struct store_stats *stats)
{
    uint64_t end_us = replica_now_us(e->r) + WAIT_US;
    int ret = 1;

    while (ret > 0 && stats->disk_room < wanted && replica_now_us(e->r) < end_us) {
        ret = evict_step(e, wanted);
        if (ret >= 0 && e->store->ops->stats(e->store, stats) < 0)
            ret = -EIO;
    }
    return ret < 0 ? ret : 0;
}

#define EVICTING_TEXT "making room: the oldest part of the trash is being erased"

int eviction_admit(struct replica_request *rq, uint64_t len)
{
    struct eviction *e = rq->r->eviction;
    struct store_stats stats = {0};
    uint64_t wanted;

    if (atomic_fetch_sub(&e->credit, (int64_t)len) >= (int64_t)len || lending_favors(rq->m.key))
        return 0;
    if (!has_trash(e) || e->store->ops->stats(e->store, &stats) < 0 || stats.disk_total == 0) {
        e->credit = CREDIT_MIN;
        return 0;
    }
    wanted = len + min_u64(free_len_min(&stats) / 4, MARGIN_MAX);
    if (await_room(e, wanted, &stats) < 0) /* the store will tell what is wrong */
        return 0;
    e->credit = (int64_t)min_u64(minus_or_zero(stats.disk_room, wanted) / 4, CREDIT_MAX);
    return stats.disk_room >= len || !has_trash(e) ? 0 : request_fail(rq, -EAGAIN, EVICTING_TEXT);
}

bool eviction_relieve(struct eviction *e, uint64_t len)
{
    struct store_stats stats = {0};

    e->credit = 0;
    return has_trash(e) && e->store->ops->stats(e->store, &stats) == 0 && stats.disk_total > 0 &&
           await_room(e, stats.disk_room + len + 1, &stats) == 0;
}

int eviction_excuse(struct replica_request *rq, uint64_t len)
{
    if (rq->err != -ENOSPC || !eviction_relieve(rq->r->eviction, len))
        return rq->err;
    rq->err = 0;
    return request_fail(rq, -EAGAIN, EVICTING_TEXT);
}

/* Small values take several times their room until the store has written them to its tables. */
static void flush_locked(struct eviction *e)
{
    struct span start = key_rules(KEY_TRASH)->prefix;
    uint64_t arrived_len = figures_of(e).mark.flows.arrived.flat_len;

    if (e->store->ops->compact != NULL && arrived_len >= e->flushed_len + FLUSH_LEN) {
        e->store->ops->compact(e->store, start, start);
        e->flushed_len = arrived_len;
    }
    measure_tables_locked(e);
}

void eviction_catch_up(struct eviction *e)
{
    uint64_t end_us = replica_now_us(e->r) + CATCH_UP_US;

    if (!has_trash(e))
        return;
    pthread_mutex_lock(&e->step_lock);
    flush_locked(e);
    pthread_mutex_unlock(&e->step_lock);
    for (int ret = 1; ret > 0 && replica_now_us(e->r) < end_us;) {
        pthread_mutex_lock(&e->step_lock);
        ret = evict_step_locked(e, 0);
        if (ret == 0)
            ret = appraise_step_locked(e, true);
        pthread_mutex_unlock(&e->step_lock);
    }
}

bool eviction_help(struct eviction *e, uint64_t horizon_us)
{
    struct collector *c = e->r->collector;
    uint64_t end_us = replica_now_us(e->r) + CATCH_UP_US;
    bool has_work = true;

    pthread_mutex_lock(&e->step_lock);
    horizon_us = min_u64(horizon_us, cluster_time_us(e));
    if (retention_serial(e->r->retention) != 0 && figures_of(e).oldest_us < horizon_us) {
        (void)retention_raise(e->r->retention, horizon_us, true);
        e->help = (struct collection){0};
    }
    while (has_work && replica_now_us(e->r) < end_us) {
        if (e->help.number != 0)
            has_work = !collector_has_served(c, e->help) && collector_hurry(c);
        else if (evict_step_locked(e, 0) <= 0)
            e->help = collector_ask(c, DISK_LOW);
    }
    if (!has_work)
        e->help = (struct collection){0};
    pthread_mutex_unlock(&e->step_lock);
    return has_work;
}

/* --- for the task ----------------------------------------------------------------------------- */

/* Only a sweep and an appraisal that begin after the request serve it. */
static void pass_begin_locked(struct eviction *e, uint64_t n_asked)
{
    e->request.serving = n_asked;
    appraisal_free(e->appraisal);
    e->appraisal = NULL;
    e->appraised_us = e->settled_us = 0;
    sweep_begin(e, false, UINT64_MAX);
}

int eviction_step(struct eviction *e, uint64_t now_us, uint64_t n_asked, struct bg_step *step)
{
    uint64_t start_us;
    int ret;

    e->time_ahead_us = (int64_t)(now_us - replica_now_us(e->r));
    pthread_mutex_lock(&e->step_lock);
    start_us = replica_now_us(e->r);
    if (n_asked > e->request.served && pass_is_due(&e->request) && e->sweep.kind == SWEEP_NONE)
        pass_begin_locked(e, n_asked);
    ret = evict_step_locked(e, 0);
    step->pause_us = e->sweep.kind == SWEEP_BY_POLICY ? replica_now_us(e->r) - start_us : 0;
    if (ret == 0) {
        ret = appraise_step_locked(e, false);
        step->pause_us = STEP_REST * (replica_now_us(e->r) - start_us);
    }
    if (ret <= 0) {
        measure_tables_locked(e);
        step->pause_us = TICK_US;
    }
    step->has_finished = ret == 0;
    if (ret < 0)
        pass_spoil(&e->request);
    else if (ret == 0)
        pass_end(&e->request);
    pthread_mutex_unlock(&e->step_lock);
    step->n_done = figures_of(e).mark.flows.erased.n;
    return ret < 0 ? ret : ret > 0 ? BG_WORKING : BG_IDLE;
}

struct pass_request *eviction_request(struct eviction *e)
{
    return &e->request;
}

/* --- life cycle ------------------------------------------------------------------------------- */

int eviction_new(struct replica *r, struct eviction **out)
{
    struct eviction *e = calloc(1, sizeof(*e));

    if (e == NULL)
        return -ENOMEM;
    e->r = r;
    e->store = r->opts.store;
    e->time_ahead_us = (int64_t)(r->opts.clock->wall_us(r->opts.clock) - replica_now_us(r));
    e->is_counted = !feature_is_used(e->store, FEATURE_TRASH);
    e->oldest_us = e->oldest_arrival_us = UINT64_MAX;
    e->tables_len = e->store->ops->range_len != NULL ? 0 : UINT64_MAX;
    pthread_mutex_init(&e->step_lock, NULL);
    pthread_mutex_init(&e->lock, NULL);
    *out = e;
    return 0;
}

void eviction_free(struct eviction *e)
{
    if (e == NULL)
        return;
    appraisal_free(e->appraisal);
    buf_fini(&e->sweep.pos);
    buf_fini(&e->sweep.from);
    pthread_mutex_destroy(&e->step_lock);
    pthread_mutex_destroy(&e->lock);
    free(e);
}
