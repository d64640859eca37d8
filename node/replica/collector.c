/*
 * collector.c - incremental mark-and-sweep, concurrent with requests (see leases.h).
 *
 *   IDLE      until a lease ends that may have been the last reference to a block, and in a
 *             large store until the walk is worth its cost (walk_cost.h)
 *   MARK      marks the root of every record
 *   SWEEP     lists the stored blocks, level by level from the top. A marked index block marks its
 *             children; an unmarked block is dropped. Parents go before their children, so every
 *             stored block has its children wherever a crash ends the cycle.
 *   COMPACT   the store gives back the space
 *
 * What an unreadable record, or a bad or missing index block, refers to is unknown. The cycle ends
 * there, before the levels below, and is repeated after the repair.
 */
#include "node/replica/collector.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/id_map.h"
#include "common/base/log.h"
#include "common/base/transition.h"
#include "node/replica/replica_impl.h"
#include "node/replica/scan.h"
#include "node/replica/stored_tree.h"
#include "node/replica/tables/walk_cost.h"
#include "node/store/feature.h"

#define BATCH_MAX 1024u        /* records or blocks of one step */
#define TICK_US 500000u        /* between two looks at the leases */
#define STEP_REST 4u           /* a step is followed by a pause of so many times its duration */
#define CYCLE_REST 16u         /* likewise for the marking and sweeping of a whole cycle */
#define FULL_US 10000000u      /* how long the disk counts as full after a refused write */
#define LOW_SPACE (256u << 20) /* less free space than this is low, */
#define LOW_SPACE_FRACTION 16u /* if it is also less than this part of the disk */
#define RECLAIM_MAX_US 1000000u
#define PROMPT_TRIES 3u
#define SHORT_ROOM_FACTOR 2u /* times the garbage that may wait for a cycle */

enum phase { IDLE, MARK, SWEEP, COMPACT };

static const unsigned transitions[] = {
    [IDLE] = TO(MARK) | TO(COMPACT),
    [MARK] = TO(SWEEP) | TO(COMPACT),
    [SWEEP] = TO(COMPACT),
    [COMPACT] = TO(IDLE),
};

struct collector {
    struct replica *r;
    struct store *store;
    unsigned batch;
    _Atomic uint64_t full_until_us, n_refusals;
    struct pass_request request;

    pthread_mutex_t lock; /* held for a step; protects all below */
    enum phase phase;
    uint64_t next_tick_us, next_cycle_us;
    uint64_t walked_us;     /* when the last cycle ended; 0: the next need not be justified */
    uint64_t justified_us;  /* by then the garbage that justifies a cycle has no leases; 0: none */
    int64_t surplus_seen;   /* the part of surplus() that justifies no further cycle */
    uint64_t busy_us;       /* spent on this cycle */
    struct buf last_key;    /* MARK */
    struct block_ref after; /* SWEEP: the level, and the position in it */
    /*
     * By level: the index blocks that records reach, and that the sweep has yet to read. The value
     * is the owner: the hash of one such record's key.
     */
    struct id_map expected[BLOCK_LEVEL_MAX + 1];
    struct id_map damaged_owners; /* the next MARK reports their keys */
    int last_err;
    unsigned n_failures; /* cycles in a row */
    bool has_finished;   /* a cycle, since replica_collect() last reported that */
};

/* Marks blocks. owner 0: no record is known to reach them. */
static int mark(struct collector *c, struct span refs, uint64_t owner)
{
    int err = 0;

    leases_mark(c->r->leases, refs);
    for (unsigned i = 0; err == 0 && owner != 0 && i < block_n_refs(refs); i++) {
        struct block_ref ref = block_ref_at(refs, i);

        if (ref.level > 0)
            err = id_map_set(&c->expected[ref.level], block_id(ref), owner);
    }
    return err;
}

static const char *explain(int err)
{
    return err == -EBADMSG ? "a record or index block is damaged" : strerror(-err);
}

static void end_cycle(struct collector *c, int err)
{
    if (err < 0 && err != c->last_err)
        log_event(EVENT_COLLECTION_POSTPONED, "reason=%s", log_text(explain(err)));
    /* It takes a second cycle to name the keys of damaged blocks, and a third to collect. */
    c->n_failures = err < 0 ? c->n_failures + 1 : 0;
    c->walked_us = err < 0 && c->n_failures < PROMPT_TRIES ? 0 : replica_now_us(c->r);
    c->last_err = err;
    atomic_fetch_add(err < 0 ? &c->r->blocks.n_failed_cycles : &c->r->blocks.n_cycles, 1);
    leases_end_cycle(c->r->leases);
    if (err < 0)
        leases_collect_later(c->r->leases);
    for (unsigned level = 0; level <= BLOCK_LEVEL_MAX; level++)
        id_map_fini(&c->expected[level]);
    c->next_cycle_us = replica_now_us(c->r) + c->r->opts.lease_us / 8 + CYCLE_REST * c->busy_us;
    TRANSITION(transitions, c->phase, COMPACT);
}

/* --- the phases: each step returns 0, CYCLE_DONE or an error, which also ends the cycle ------- */

#define CYCLE_DONE 1

static int begin_cycle(struct collector *c)
{
    struct block_ref first;
    int n = c->store->ops->blocks_list(c->store, BLOCK_HOLE, &first, 1);

    c->busy_us = 0;
    pass_begin(&c->request);
    if (n <= 0)
        return n < 0 ? n : CYCLE_DONE;
    buf_clear(&c->last_key);
    TRANSITION(transitions, c->phase, MARK);
    /* A record whose put failed must not appear after its blocks were dropped. */
    return replica_settle_doubts(c->r);
}

static int mark_record(struct collector *c, struct span key, struct span encoded)
{
    struct record rec;
    uint64_t owner;
    int err = record_decode(encoded, key, &rec);

    if (err == -EBADMSG)
        replica_report_tree(c->r, key); /* the repair reads the record first */
    if (err < 0 || !record_is_tree(&rec))
        return err;
    owner = hash_xxh3(key) | 1;
    if (id_map_get(&c->damaged_owners, owner) != 0)
        replica_report_tree(c->r, key);
    return mark(c, span_of(&rec.root, sizeof(rec.root)), owner);
}

static int mark_step(struct collector *c)
{
    struct store *s = c->store;
    struct store_iter *it;
    int err = s->ops->iter_new(s, &it);

    if (err < 0)
        return err;
    err = scan_seek_above(s, it, buf_span(&c->last_key));
    for (unsigned n = 0; err == 0 && n < c->batch && s->ops->iter_valid(it); n++) {
        err = buf_set(&c->last_key, s->ops->iter_key(it));
        if (err == 0)
            err = mark_record(c, buf_span(&c->last_key), s->ops->iter_record(it));
        s->ops->iter_next(it);
    }
    if (err == 0)
        err = s->ops->iter_err(it);
    if (err == 0 && !s->ops->iter_valid(it)) {
        id_map_fini(&c->damaged_owners);
        c->after = (struct block_ref){.level = BLOCK_LEVEL_MAX};
        TRANSITION(transitions, c->phase, SWEEP);
    }
    s->ops->iter_free(it);
    return err;
}

static int mark_children(struct collector *c, struct block_ref ref)
{
    struct id_map *expected = &c->expected[ref.level];
    uint64_t id = block_id(ref), owner = id_map_get(expected, id);
    struct index_block index;
    int err = index_block_load(c->store, ref, &index);

    if (err == -EBADMSG && owner != 0)
        return 0; /* it stays expected, so that end_level() finds it along with all others */
    if (err < 0)
        return err;
    (void)id_map_set(expected, id, 0);
    return mark(c, index_block_refs(&index), owner);
}

static int end_level(struct collector *c)
{
    struct id_map *unread = &c->expected[c->after.level];
    int err = 0;

    if (c->after.level == 0)
        return CYCLE_DONE;
    for (size_t i = 0; i < unread->cap; i++) {
        if (unread->slots[i].value != 0) {
            (void)id_map_set(&c->damaged_owners, unread->slots[i].value, 1);
            err = -EBADMSG;
        }
    }
    id_map_fini(unread);
    c->after = (struct block_ref){.level = (uint8_t)(c->after.level - 1)};
    return err;
}

static int sweep_step(struct collector *c)
{
    struct block_ref refs[BATCH_MAX];
    int n = c->store->ops->blocks_list(c->store, c->after, refs, c->batch), n_kept, err = 0;

    while (n > 0 && refs[n - 1].level != c->after.level)
        n--;
    if (n <= 0)
        return n < 0 ? n : end_level(c);
    c->after = refs[n - 1];
    n_kept = leases_sweep(c->r->leases, c->store, refs, (unsigned)n);
    if (n_kept < 0)
        return n_kept;
    atomic_fetch_add(&c->r->blocks.n_collected, (uint64_t)(n - n_kept));
    if (n > n_kept && feature_is_used(c->store, FEATURE_SHARDS)) /* peers act on a retirement */
        marks_note_change(c->r->marks);
    for (int i = 0; err == 0 && c->after.level > 0 && i < n_kept; i++)
        err = mark_children(c, refs[i]);
    return err;
}

static int compact_step(struct collector *c)
{
    int more = c->store->ops->blocks_compact != NULL ? c->store->ops->blocks_compact(c->store) : 0;

    if (more < 0)
        leases_collect_later(c->r->leases);
    if (more <= 0) {
        c->has_finished = c->last_err == 0;
        if (c->has_finished)
            pass_end(&c->request);
        TRANSITION(transitions, c->phase, IDLE);
    }
    return 0;
}

/* A cycle that began before a view was opened marks all that the view names: see leases.h. */
static bool is_resting(const struct collector *c, uint64_t at_us)
{
    return at_us < c->next_cycle_us || cuts_hold_blocks(c->r->cuts);
}

/*
 * Returns the bytes stored, less the growth of what records name. Deletions, patches and failed
 * uploads raise it, and renames do not. Copies and snapshots lower it by as much as they may keep.
 */
static int64_t surplus(const struct collector *c)
{
    return (int64_t)c->r->blocks.bytes_stored - c->r->blocks.bytes_named;
}

/* If this returns true, a cycle must follow. */
static bool decide_to_walk(struct collector *c, uint64_t now_us)
{
    struct store_stats stats = {0};
    int64_t garbage = surplus(c) - c->surplus_seen;
    uint64_t cost, enough;

    (void)c->store->ops->stats(c->store, &stats); /* a store that cannot tell counts as small */
    cost = walk_cost(stats.n_keys, stats.n_bytes + stats.n_saved);
    enough = WALK_BYTES_GAIN * cost;
    if (c->justified_us != 0 && now_us >= c->justified_us) {
        c->justified_us = 0;
        return true;
    }
    if (walk_is_due(cost, 0, c->walked_us, now_us) ||
        stats.disk_room < LOW_SPACE + SHORT_ROOM_FACTOR * enough) {
        c->surplus_seen += garbage < 0 ? garbage : 0; /* other garbage may still have a lease */
        return true;
    }
    if (c->justified_us == 0 && garbage >= (int64_t)enough) {
        c->justified_us = now_us + c->r->opts.lease_us + TICK_US;
        c->surplus_seen += garbage;
    }
    return false;
}

static bool may_begin(struct collector *c, uint64_t now_us)
{
    /* A request skips the rest, except after a cycle that has failed. */
    if (pass_is_wanted(&c->request) && !is_resting(c, c->last_err < 0 ? now_us : UINT64_MAX)) {
        leases_collect_now(c->r->leases);
        return true;
    }
    return collector_disk_is_full(c) ||
           (!is_resting(c, now_us) && leases_want_cycle(c->r->leases) && decide_to_walk(c, now_us));
}

/* Returns false if there is nothing to do now. A failure leaves the blocks as they are. */
static bool compress_step(struct collector *c)
{
    return c->store->ops->blocks_compress != NULL &&
           c->store->ops->blocks_compress(c->store, collector_disk_is_full(c)) > 0;
}

/* Returns false if there is nothing to do now. */
static bool step_locked(struct collector *c)
{
    uint64_t start_us = replica_now_us(c->r);
    int ret = 0;

    switch (c->phase) {
    case IDLE:
        if (!may_begin(c, start_us) || !leases_begin_cycle(c->r->leases))
            return compress_step(c);
        ret = begin_cycle(c);
        break;
    case MARK:
        ret = mark_step(c);
        break;
    case SWEEP:
        ret = sweep_step(c);
        break;
    case COMPACT:
        ret = compact_step(c);
        break;
    }
    c->busy_us += replica_now_us(c->r) - start_us;
    if (ret != 0)
        end_cycle(c, ret < 0 ? ret : 0);
    return true;
}

/* --- scheduling ------------------------------------------------------------------------------- */

void collector_note_full(struct collector *c)
{
    atomic_store(&c->full_until_us, replica_now_us(c->r) + FULL_US);
    atomic_fetch_add(&c->n_refusals, 1);
}

bool collector_disk_is_full(const struct collector *c)
{
    return replica_now_us(c->r) < atomic_load(&c->full_until_us);
}

bool replica_is_full(const struct replica *r)
{
    return collector_disk_is_full(r->collector);
}

uint64_t replica_n_refusals(const struct replica *r)
{
    return atomic_load(&r->collector->n_refusals);
}

static enum disk_pressure disk_pressure(struct collector *c)
{
    struct store_stats stats = {0};

    if (collector_disk_is_full(c))
        return DISK_FULL;
    if (leases_count(c->r->leases) + retained_count(c->r->retained) > 0 &&
        c->store->ops->stats(c->store, &stats) == 0 && stats.disk_free < LOW_SPACE &&
        stats.disk_free < stats.disk_total / LOW_SPACE_FRACTION)
        return DISK_LOW;
    return DISK_OK;
}

static void expire_leases(struct collector *c)
{
    enum disk_pressure pressure = disk_pressure(c);

    cuts_expire(c->r->cuts);
    sessions_review(c->r->sessions);
    leases_expire(c->r->leases, pressure);
    retained_expire(c->r->retained, pressure);
}

/* Backups that always overlap would keep every cycle from beginning. */
static bool is_held_up(const struct collector *c)
{
    return cuts_hold_blocks(c->r->cuts) && leases_want_cycle(c->r->leases);
}

int replica_collect(struct replica *r, struct bg_step *step)
{
    struct collector *c = r->collector;
    uint64_t tick_us = r->opts.lease_us / 8 < TICK_US ? r->opts.lease_us / 8 : TICK_US;
    uint64_t start_us;
    int result;

    step->pause_us = tick_us;
    pthread_mutex_lock(&c->lock);
    start_us = replica_now_us(c->r);
    if (start_us >= c->next_tick_us) {
        c->next_tick_us = start_us + tick_us;
        buffer_pool_tick(&r->buffers);
        expire_leases(c);
    }
    if (step_locked(c))
        step->pause_us =
            collector_disk_is_full(c) ? 0 : STEP_REST * (replica_now_us(c->r) - start_us);
    result = c->phase != IDLE || is_held_up(c) ? BG_WORKING : BG_IDLE;
    step->has_finished = c->has_finished;
    c->has_finished = false;
    if (c->last_err < 0)
        result = err_set(&step->why, c->last_err, "%s", explain(c->last_err));
    pthread_mutex_unlock(&c->lock);
    step->n_done = r->blocks.n_collected;
    return result;
}

struct pass_request *replica_collect_request(struct replica *r)
{
    return &r->collector->request;
}

struct collection collector_ask(struct collector *c, enum disk_pressure pressure)
{
    leases_expire(c->r->leases, pressure);
    return (struct collection){++c->request.asked, c->r->blocks.n_failed_cycles};
}

bool collector_has_served(const struct collector *c, struct collection asked)
{
    return c->request.served >= asked.number || c->r->blocks.n_failed_cycles > asked.n_failed;
}

bool collector_hurry(struct collector *c)
{
    bool has_worked;

    pthread_mutex_lock(&c->lock);
    has_worked = step_locked(c);
    pthread_mutex_unlock(&c->lock);
    return has_worked;
}

void collector_reclaim(struct collector *c)
{
    uint64_t end_us = replica_now_us(c->r) + RECLAIM_MAX_US;

    collector_note_full(c);
    pthread_mutex_lock(&c->lock);
    expire_leases(c);
    while (replica_now_us(c->r) < end_us && step_locked(c))
        continue;
    pthread_mutex_unlock(&c->lock);
}

void collector_compact(struct collector *c)
{
    int more = c->store->ops->blocks_compact != NULL;

    while (more > 0) {
        pthread_mutex_lock(&c->lock);
        more = c->store->ops->blocks_compact(c->store);
        pthread_mutex_unlock(&c->lock);
    }
    if (more < 0)
        leases_collect_later(c->r->leases);
}

void collector_reclaim_if_low(struct collector *c)
{
    struct store_stats stats = {0};

    if (c->store->ops->stats(c->store, &stats) < 0 || stats.disk_room >= LOW_SPACE)
        return;
    if (c->store->ops->note_shortage != NULL)
        c->store->ops->note_shortage(c->store);
    collector_reclaim(c);
}

int collector_new(struct replica *r, struct collector **out)
{
    struct collector *c = calloc(1, sizeof(*c));
    unsigned batch = r->opts.collect_batch;

    if (c == NULL)
        return -ENOMEM;
    c->r = r;
    c->store = r->opts.store;
    c->batch = batch > 0 && batch < BATCH_MAX ? batch : BATCH_MAX;
    pthread_mutex_init(&c->lock, NULL);
    *out = c;
    return 0;
}

void collector_free(struct collector *c)
{
    if (c == NULL)
        return;
    for (unsigned level = 0; level <= BLOCK_LEVEL_MAX; level++)
        id_map_fini(&c->expected[level]);
    id_map_fini(&c->damaged_owners);
    buf_fini(&c->last_key);
    pthread_mutex_destroy(&c->lock);
    free(c);
}
