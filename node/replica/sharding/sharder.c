/*
 * sharder.c - decides when each of three walks runs. A walk begins when its cause has changed, and
 * is repeated at growing intervals while it leaves blocks that wait for other nodes.
 *
 *   review    over the shards: checks them, or makes them whole
 *   release   over the retired blocks
 *   shard     over the queue of whole packs, up to the first that is too young
 */
#include "node/replica/sharding/sharder.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "node/replica/replica_impl.h"
#include "node/replica/sharding/changes.h"
#include "node/store/feature.h"

#define IDLE_TICK_US 1000000U
#define TICK_US 200000U
#define RETRY_MIN_US UINT64_C(100000)
#define RETRY_DOUBLINGS_MAX 8U /* for leftovers */
#define FAILURE_DOUBLINGS_MAX 5U
#define WASTE_REST 8U   /* a pass is followed by so many times the time that it has wasted */
#define BUSY_REST 3U    /* beside clients, a step is followed by so many times its length */
#define POSTDATED_S 60U /* a pack from further in the future was dated by a wrong clock */
#define STEP_PACKS 32U

/* What a step goes by. */
struct situation {
    const struct layout *layout;
    struct parity_setting setting;
    struct pledge_totals totals;
    struct pledge_counts counts;
    uint64_t digest, now_s;
    bool has_silent;   /* a member is down */
    bool lacks_holder; /* one that it counts on */
    bool is_settled;   /* all of those vote, and no keys are moving */
    bool wants_shards;
    enum room_level room;
};

static struct store *store_of(const struct sharder *s)
{
    return s->asker.replica->opts.store;
}

static uint64_t now_us(const struct sharder *s)
{
    return replica_now_us(s->asker.replica);
}

#define CAUSE(...)                                                                                 \
    (hash_xxh3(span_of((uint64_t[]){__VA_ARGS__}, sizeof((uint64_t[]){__VA_ARGS__}))) | 1)

/* --- the setting and the members -------------------------------------------------------------- */

/* A replica of the key sees a change in its store, and the other nodes hear of it in HELLO. */
static int follow_setting(struct sharder *s, struct err *why)
{
    struct replica *r = s->asker.replica;
    struct read_args args = {.key = PARITY_KEY, .want_value = true, .length = READ_ALL};
    struct ballot version = replica_own_version(r, PARITY_KEY);
    uint64_t n_asked = s->request.asked;
    struct read_result res = {};
    struct cursor c;
    int err;

    if (n_asked == s->n_asked &&
        (ballot_is_none(version) || ballot_cmp(version, s->own_version) == 0))
        return 0;
    err = cluster_read(s->asker.cluster, &args, s->asker.waiter, &res);
    c = cursor_of(value_span(res.value));
    if (err == 0 || err == -ENOENT)
        err = parity_adopt(&r->parity, cursor_u64(&c));
    read_result_fini(&res);
    if (err < 0)
        return err_set(why, err, "cannot take the setting: %s", strerror(-err));
    s->own_version = version;
    s->n_asked = n_asked;
    return 0;
}

static bool has_distinct_numbers(const struct layout *l)
{
    bool is_taken[PARITY_NUMBERS] = {};

    for (unsigned node = 0; node < l->n_nodes; node++) {
        if (!layout_is_member(l, node))
            continue;
        if (is_taken[node % PARITY_NUMBERS])
            return false;
        is_taken[node % PARITY_NUMBERS] = true;
    }
    return true;
}

/* A kvctl without parity may have made a ring that shards do not fit. */
static bool ring_allows_shards(const struct layout *l)
{
    return ring_n_replicas(l->ring) >= PARITY_REPLICAS_MIN &&
           (l->target == nullptr || ring_n_replicas(l->target) >= PARITY_REPLICAS_MIN) &&
           has_distinct_numbers(l);
}

static struct situation look_around(struct sharder *s)
{
    struct replica *r = s->asker.replica;
    struct health *health = cluster_health(s->asker.cluster);
    const struct layout *l = replica_layout(r);
    struct situation now = {
        l, parity_setting_of(r->parity.setting), store_pledge_totals(store_of(s)),
        store_of(s)->pledges->counts(store_of(s)), .digest = parity_digest(l, r->incarnations)};

    now.now_s = r->opts.clock->wall_us(r->opts.clock) / 1000000;
    now.is_settled = l->target == nullptr && replica_votes(r);
    for (unsigned node = 0; node < l->n_nodes; node++) {
        if (node == r->opts.self || !layout_is_member(l, node))
            continue;
        now.has_silent |= !health_up(health, node);
        if (!parity_counts_on(l, node))
            continue;
        now.lacks_holder |= !health_up(health, node);
        now.is_settled &= health_fit(health, node) && incarnations_whole(r->incarnations, node) ==
                                                          incarnations_get(r->incarnations, node);
    }
    now.wants_shards = now.setting.is_on && ring_allows_shards(l);
    now.room = eviction_room_level(r->eviction);
    return now;
}

/* --- walks ------------------------------------------------------------------------------------ */

static uint64_t backoff_us(unsigned n_times, unsigned n_max)
{
    return RETRY_MIN_US << min_u64(n_times, n_max);
}

/* Returns true if it has begun a pass. */
static bool walk_begin(struct sharder *s, struct walk *w, uint64_t cause)
{
    bool is_retry_due = w->state == WALK_HAS_LEFTOVERS && now_us(s) >= w->retry_us;

    if (w->state == WALK_RUNS || now_us(s) < w->pause_us || (cause == w->cause && !is_retry_due))
        return false;
    *w = (struct walk){WALK_RUNS, cause, s->n_asked, w->served,
                       .n_tries = cause == w->cause ? w->n_tries : 0};
    return true;
}

static bool walk_may_step(const struct sharder *s, const struct walk *w)
{
    return w->state == WALK_RUNS && now_us(s) >= w->pause_us;
}

/* Counts a step. After an error it is repeated. */
static void walk_note(struct sharder *s, struct walk *w, uint64_t began_us, int err,
                      const struct outcome *o)
{
    w->err = err == -EAGAIN ? 0 : err; /* a block has changed meanwhile */
    w->why = o->why;
    w->n_failures = err < 0 ? w->n_failures + 1 : 0;
    w->n_left += o->n_left;
    w->has_stepped = err == 0;
    if (err < 0)
        w->pause_us = now_us(s) + backoff_us(w->n_failures - 1, FAILURE_DOUBLINGS_MAX);
    else if (o->n_changed == 0)
        w->wasted_us += now_us(s) - began_us;
}

static void walk_end(struct sharder *s, struct walk *w)
{
    w->state = w->n_left > 0 ? WALK_HAS_LEFTOVERS : WALK_RESTS;
    w->served = w->serving;
    w->pause_us = now_us(s) + WASTE_REST * w->wasted_us;
    w->retry_us = now_us(s) + backoff_us(w->n_tries++, RETRY_DOUBLINGS_MAX);
}

/* For a walk that has nothing to do. */
static void walk_skip(const struct sharder *s, struct walk *w)
{
    *w = (struct walk){.served = s->n_asked};
}

/* --- the review ------------------------------------------------------------------------------- */

static void end_review(struct sharder *s, const struct situation *now)
{
    struct parity *p = &s->asker.replica->parity;
    int err = s->reviewed_digest != 0 ? parity_set_checked(p, s->reviewed_digest) : 0;

    walk_note(s, &s->review, now_us(s), err, &(struct outcome){});
    if (err < 0)
        return;
    p->is_all_whole |= !now->wants_shards;
    (void)atomic_compare_exchange_strong(&p->vetting, &(enum shard_vetting){VETTING_CHECKS},
                                         VETTING_DONE);
    walk_end(s, &s->review);
}

/* The collector first retires the shards of files that were deleted in the lost time. */
static void collect_for_vetting(struct sharder *s)
{
    struct replica *r = s->asker.replica;

    if (r->parity.vetting != VETTING_COLLECTS)
        return;
    if (s->vetting.number == 0)
        s->vetting = collector_ask(r->collector, DISK_FULL);
    if (collector_has_served(r->collector, s->vetting))
        r->parity.vetting = VETTING_CHECKS;
}

static unsigned review(struct sharder *s, const struct situation *now)
{
    const struct parity *p = &s->asker.replica->parity;
    bool is_check_due = now->digest != p->checked, vets = p->vetting == VETTING_CHECKS;
    bool rebuilds = !now->wants_shards && !p->is_all_whole;
    uint64_t cause = CAUSE(now->digest, now->is_settled, now->wants_shards, vets, rebuilds);
    uint64_t began_us = now_us(s);
    struct block_ref refs[BLOCK_REFS_MAX];
    struct outcome o = {};
    int n = 0, err;

    if (!rebuilds && !vets && !(is_check_due && now->is_settled)) {
        if (!is_check_due) /* otherwise it may go on when a member is back */
            walk_skip(s, &s->review);
        return 0;
    }
    if (cause != s->review.cause)
        s->review = (struct walk){.served = s->review.served};
    if (walk_begin(s, &s->review, cause)) {
        s->reviewed = BLOCK_HOLE;
        s->reviewed_digest = now->is_settled ? now->digest : 0;
    }
    if (!walk_may_step(s, &s->review))
        return 0;
    if (now->totals.shard_len != 0)
        n = store_of(s)->pledges->list_shards(store_of(s), s->reviewed, refs,
                                              rebuilds ? BLOCK_FETCH_MAX : BLOCK_REFS_MAX);
    if (n == 0) {
        end_review(s, now);
        return 0;
    }
    err = n < 0 ? n
                : (rebuilds ? change_to_whole : check_shards)(
                      &s->asker, span_of(refs, (size_t)n * sizeof(refs[0])), &o);
    walk_note(s, &s->review, began_us, err, &o);
    if (err == 0)
        s->reviewed = refs[n - 1];
    return o.n_changed;
}

/* --- releasing -------------------------------------------------------------------------------- */

static uint64_t retired_len(const struct situation *now)
{
    return now->totals.retired_len > 0 ? (uint64_t)now->totals.retired_len : 0;
}

/* No write waits for what the others keep although they have just collected. */
static void end_release(struct sharder *s)
{
    struct parity *p = &s->asker.replica->parity;

    walk_end(s, &s->release);
    if (s->hurry == HURRY_IS_DUE || s->hurry == HURRY_IS_DONE)
        p->stuck_len = s->kept_len;
}

static void begin_release(struct sharder *s, const struct situation *now)
{
    struct parity *p = &s->asker.replica->parity;
    bool hurries = now->room == ROOM_URGENT && parity_awaited_len(p) > 0;

    if (hurries && s->release.state != WALK_RUNS) /* writes may be waiting */
        s->release.pause_us = s->release.cause = 0;
    if (!walk_begin(s, &s->release, CAUSE(now->counts.n_retirements, now->digest, s->n_asked)))
        return;
    s->released = BLOCK_HOLE;
    s->hurry = hurries ? HURRY_IS_DUE : HURRY_NONE;
    s->kept_len = retired_len(now);
}

static unsigned release(struct sharder *s, const struct situation *now)
{
    struct parity *p = &s->asker.replica->parity;
    uint64_t began_us = now_us(s);
    struct block_ref refs[BLOCK_REFS_MAX];
    struct outcome o = {};
    int n, err;

    p->is_held_up = now->totals.n_pledged > 0 &&
                    (now->has_silent || s->release.n_failures > FAILURE_DOUBLINGS_MAX);
    p->stuck_len = p->is_held_up ? 0 : min_u64(p->stuck_len, retired_len(now));
    if (!feature_is_used(store_of(s), FEATURE_SHARDS) || now->has_silent) {
        walk_skip(s, &s->release);
        return 0;
    }
    begin_release(s, now);
    if (!walk_may_step(s, &s->release))
        return 0;
    n = store_of(s)->pledges->list_retired(store_of(s), s->released, refs, BLOCK_REFS_MAX);
    if (n == 0) {
        end_release(s);
        return 0;
    }
    err = n < 0 ? n
                : release_retired(&s->asker, span_of(refs, (size_t)n * sizeof(refs[0])),
                                  s->hurry == HURRY_IS_DUE, &o);
    walk_note(s, &s->release, began_us, err, &o);
    s->kept_len -= min_u64(s->kept_len, o.freed_len);
    if (err == 0 && s->hurry == HURRY_IS_DUE)
        s->hurry = o.has_hope ? HURRY_GOES_ON : HURRY_IS_DONE;
    if (err == 0)
        s->released = refs[n - 1];
    return o.n_changed;
}

/* --- sharding --------------------------------------------------------------------------------- */

/* Some packs of the queue, and their blocks. */
struct lot {
    struct queue_place places[STEP_PACKS], last;
    unsigned n_places, n_busy;
    struct buf refs;
};

/* Moves lot->last to the next pack that is due. Returns 1, 0 if there is none, or -errno. */
static int find_ripe(struct sharder *s, const struct situation *now, struct lot *lot)
{
    struct store *store = store_of(s);
    uint64_t after_s = s->pace == PACE_NORMAL ? now->setting.after_s : 0;
    int ret = store->pledges->queue_next(store, &lot->last);

    if (ret <= 0 || after_s == 0 || lot->last.written_s + after_s < now->now_s ||
        lot->last.written_s > now->now_s + POSTDATED_S)
        return ret;
    s->ripe_s = lot->last.written_s + after_s + 1;
    lot->last = (struct queue_place){.written_s = now->now_s + POSTDATED_S + 1};
    return store->pledges->queue_next(store, &lot->last);
}

static int compare_refs(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(struct block_ref));
}

static void sort_distinct(struct buf *refs)
{
    struct block_ref *all = (struct block_ref *)refs->data;
    unsigned n = 0, n_all = block_n_refs(buf_span(refs));

    if (n_all > 0)
        qsort(all, n_all, sizeof(*all), compare_refs);
    for (unsigned i = 0; i < n_all; i++)
        if (n == 0 || !block_ref_eq(all[i], all[n - 1]))
            all[n++] = all[i];
    refs->len = n * sizeof(*all);
}

/* Returns as find_ripe() does. */
static int fill_lot(struct sharder *s, const struct situation *now, struct lot *lot)
{
    struct store *store = store_of(s);
    int ret = 1;

    while (lot->n_places + lot->n_busy < STEP_PACKS &&
           block_n_refs(buf_span(&lot->refs)) < BLOCK_FETCH_MAX &&
           (ret = find_ripe(s, now, lot)) > 0) {
        int err = store->pledges->queue_blocks(store, lot->last, &lot->refs);

        if (err == -EBUSY)
            lot->n_busy++;
        else if (err < 0)
            return err;
        else
            lot->places[lot->n_places++] = lot->last;
    }
    sort_distinct(&lot->refs);
    return ret;
}

/* What a recovery or a ring change copies may not fit as whole blocks. */
static void choose_pace(struct sharder *s, const struct situation *now)
{
    if (!replica_votes(s->asker.replica) || now->layout->phase != LAYOUT_STABLE ||
        now->room != ROOM_AMPLE)
        s->pace = PACE_URGENT;
    else if (s->pace == PACE_URGENT && s->shard.state != WALK_RUNS) /* one more whole pass */
        s->pace = PACE_LAST_URGENT;
}

/* Returns true once the store's queue is as the setting needs it. */
static bool follow_queue(struct sharder *s, const struct situation *now)
{
    struct store *store = store_of(s);
    uint64_t wanted = CAUSE(now->setting.is_on);
    int ret = 0;

    if (s->queued_setting == wanted)
        return true;
    if (now_us(s) < s->shard.pause_us)
        return false;
    if (now->setting.is_on)
        ret = feature_use(store, FEATURE_SHARDS);
    if (ret == 0)
        ret = store->pledges->queue_follow(store, now->setting.is_on);
    walk_note(s, &s->shard, now_us(s), ret < 0 ? ret : 0, &(struct outcome){});
    s->shard.state = ret != 0 ? WALK_RUNS : WALK_RESTS;
    s->shard.cause = 0;
    s->queued_setting = ret == 0 ? wanted : 0;
    return ret == 0;
}

static unsigned shard(struct sharder *s, const struct situation *now)
{
    struct store *store = store_of(s);
    bool is_ripe =
        s->ripe_s != 0 && (now->now_s >= s->ripe_s ||
                           now->now_s + now->setting.after_s + POSTDATED_S + 1 < s->ripe_s);
    uint64_t began_us = now_us(s);
    struct outcome o = {};
    struct lot lot;
    int more, err;

    if (eviction_would_spend_reserve(s->asker.replica->eviction) || !follow_queue(s, now))
        return 0;
    if (!now->wants_shards) {
        walk_skip(s, &s->shard);
        return 0;
    }
    choose_pace(s, now);
    if (is_ripe)
        s->shard.cause = 0;
    if (walk_begin(s, &s->shard,
                   CAUSE(now->counts.n_queued, parity_setting_number(now->setting), now->digest,
                         s->n_asked, s->pace))) {
        s->sharded = (struct queue_place){};
        s->ripe_s = 0;
    }
    if (!walk_may_step(s, &s->shard) || now->lacks_holder)
        return 0;
    lot = (struct lot){.last = s->sharded};
    more = fill_lot(s, now, &lot);
    err = more < 0 ? more : change_to_shards(&s->asker, buf_span(&lot.refs), &o);
    if (err == 0 && o.n_left == 0 && lot.n_places > 0)
        err = store->pledges->queue_remove(store, lot.places, lot.n_places);
    buf_fini(&lot.refs);
    o.n_left += lot.n_busy;
    walk_note(s, &s->shard, began_us, err, &o);
    if (err == 0)
        s->sharded = lot.last;
    if (err == 0 && more == 0) {
        walk_end(s, &s->shard);
        s->pace = s->pace == PACE_LAST_URGENT ? PACE_NORMAL : s->pace;
    }
    return o.n_changed;
}

/* --- the task --------------------------------------------------------------------------------- */

/* Returns the task's state, and sets the pause. */
static int conclude(struct sharder *s, uint64_t began_us, struct bg_step *step)
{
    const struct walk *walks[] = {&s->review, &s->release, &s->shard};
    bool gives_way = replica_is_busy(s->asker.replica) && s->pace == PACE_NORMAL;
    uint64_t served = UINT64_MAX;
    int result = BG_IDLE;

    step->pause_us = TICK_US;
    for (size_t i = 0; i < sizeof(walks) / sizeof(*walks); i++) {
        const struct walk *w = walks[i];

        served = min_u64(served, w->served);
        if (w->state == WALK_RUNS && result >= 0)
            result = BG_WORKING;
        if (w->state == WALK_RUNS && w->err < 0 && w->err != -EHOSTDOWN) {
            result = w->err;
            step->why = w->why;
        }
        if (w->state == WALK_RUNS && w->has_stepped)
            step->pause_us = gives_way ? BUSY_REST * (now_us(s) - began_us) : 0;
    }
    s->request.served = max_u64(s->request.served, served);
    step->has_finished = result == BG_IDLE;
    return result;
}

int sharder_step(struct sharder *s, struct bg_step *step)
{
    struct replica *r = s->asker.replica;
    int err = replica_votes(r) ? follow_setting(s, &step->why) : 0;
    uint64_t began_us = now_us(s);
    struct situation now;

    step->pause_us = IDLE_TICK_US;
    if (err < 0 && err != -EHOSTDOWN) /* others report a lack of quorum */
        return err;
    if (store_of(s)->pledges == nullptr || !parity_counts_on(replica_layout(r), r->opts.self) ||
        (!parity_setting_of(r->parity.setting).is_on &&
         !feature_is_used(store_of(s), FEATURE_SHARDS))) {
        s->request.served = s->n_asked;
        return BG_IDLE;
    }
    step->pause_us = TICK_US;
    if (replica_freshness(r) != FRESHNESS_FRESH || replica_superseded(r))
        return BG_UNCHANGED;
    now = look_around(s);
    collect_for_vetting(s);
    s->review.has_stepped = s->release.has_stepped = s->shard.has_stepped = false;
    step->n_done += review(s, &now);
    step->n_done += release(s, &now);
    step->n_done += shard(s, &now);
    return conclude(s, began_us, step);
}
