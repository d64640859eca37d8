/*
 * reaper.c - a pass goes through the store range by range, and takes each through three steps:
 *
 *   1. Ask which of its old tombstones all replicas hold.
 *   2. Rest, for far longer than any message lives that could still bring something older.
 *   3. Ask again, and drop those that are the same.
 *
 * Millions may rest at a time, so a range keeps only digests of its tombstones, a few in each. A
 * key that is written meanwhile leaves the others of its digest to the next pass.
 */
#include "node/upkeep/reaper.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/hash.h"
#include "common/base/list.h"
#include "common/base/minmax.h"
#include "common/client/keys/reap.h"
#include "common/proto/rename_note.h"
#include "node/repair/tombstones.h"
#include "node/replica/tables/walk_cost.h"

#define PER_DIGEST 8u /* tombstones */
#define PASSES_PER_AGE 4u
#define DROP_TRIES 3u
#define AGAIN_US 300000u /* longer than a cut pauses a node */
#define FAILED_US 10000000u
/* A step is followed by a pause of so many times its duration: */
#define REST_IF_BUSY 3u
#define REST_IF_FEW 9u /* for step 1, if it has mostly walked over live keys */
#define FEW 64u
#define KEYS_PER_TOMBSTONE 64u /* that are worth walking over */

struct range {
    struct list link;
    const struct layout *layout;
    struct buf after, last; /* its keys */
    uint64_t old_counter, due_us;
    size_t n_digests;
    uint64_t digests[];
};

struct reaper {
    struct reaper_opts opts;
    _Atomic uint64_t n_dropped;
    struct pass_request request;

    struct buf pos;      /* of the pass; empty: none is under way */
    uint64_t pass_us;    /* the next one begins no sooner */
    uint64_t find_us;    /* nor does its next range */
    uint64_t walked_us;  /* when the last one began */
    struct list resting; /* ranges, by due_us */

    /* The tombstones of the range in hand: */
    struct buf keys, items;
    struct span until; /* unless empty, later keys are not of that range */
    struct reap_args ask;
    unsigned n_drops_left; /* tries; while there are any, the range stays in hand */
};

static uint64_t now_us(const struct reaper *r)
{
    return r->opts.clock->mono_us(r->opts.clock);
}

/* --- the range in hand ------------------------------------------------------------------------ */

static void on_found(void *arg, struct span key, const struct record *rec)
{
    struct reaper *r = arg;
    struct reap_item item = {.version = rec->version,
                             .has_receipts = notes_count(rec->notes, NOTE_RECEIPT) > 0};

    if (r->until.len > 0 && span_cmp(key, r->until) > 0)
        return;
    buf_bytes16(&r->keys, key);
    buf_add(&r->items, &item, sizeof(item));
}

static void put_down(struct reaper *r)
{
    buf_fini(&r->keys);
    buf_fini(&r->items);
    r->until = (struct span){0};
}

static struct op *start_reaping(struct client *c, void *args, op_done_fn *done, void *arg)
{
    return client_reap(c, args, done, arg);
}

static int ask(struct reaper *r)
{
    struct err why;

    if (r->ask.n == 0)
        return 0;
    return cluster_run(r->opts.cluster, start_reaping, &r->ask, r->opts.waiter, &why);
}

/* Asks about the tombstones that were found. */
static int look(struct reaper *r, const struct layout *layout)
{
    struct cursor keys = cursor_of(buf_span(&r->keys));

    if (r->keys.err < 0 || r->items.err < 0)
        return -ENOMEM;
    r->ask = (struct reap_args){.items = (void *)r->items.data,
                                .n = r->items.len / sizeof(struct reap_item),
                                .layout = layout,
                                .self = r->opts.self,
                                .timeout_ms = REPAIR_TIMEOUT_MS};
    for (size_t i = 0; i < r->ask.n; i++)
        r->ask.items[i].key = cursor_bytes16(&keys);
    return ask(r);
}

static uint64_t *digest_for(struct range *range, const struct reap_item *item)
{
    return &range->digests[hash_xxh3(item->key) % range->n_digests];
}

/* Twice the same tombstones leave the digests zero. */
static void add_held(struct range *range, const struct reap_args *asked)
{
    for (size_t i = 0; i < asked->n; i++) {
        const struct reap_item *item = &asked->items[i];

        if (item->verdict == REAP_HELD)
            *digest_for(range, item) ^= digest_of(item->key, item->version);
    }
}

static void range_free(struct range *range)
{
    list_remove(&range->link);
    buf_fini(&range->after);
    buf_fini(&range->last);
    free(range);
}

/* --- step 1 ----------------------------------------------------------------------------------- */

/* Takes *after. */
static void let_rest(struct reaper *r, struct buf *after, uint64_t old_counter, size_t n_held)
{
    size_t n_digests = n_held / PER_DIGEST + 1;
    struct range *range = calloc(1, sizeof(*range) + n_digests * sizeof(range->digests[0]));

    if (range == NULL)
        return;
    *range = (struct range){.layout = r->ask.layout,
                            .after = *after,
                            .old_counter = old_counter,
                            .due_us = now_us(r) + tombstones_rest_us(r->opts.age_us),
                            .n_digests = n_digests};
    *after = (struct buf){0};
    buf_add_span(&range->last, r->ask.items[r->ask.n - 1].key);
    add_held(range, &r->ask);
    list_init(&range->link);
    list_insert(&r->resting, &range->link);
    if (range->after.err < 0 || range->last.err < 0)
        range_free(range);
}

/* Returns false if this pass is left out, because a large store has few tombstones. */
static bool begin_pass(struct reaper *r)
{
    const struct digests *digests = replica_digests(r->opts.replica);
    uint64_t n = digests != NULL ? digests_n_keys(digests, KEY_TOMBSTONE) : 0, now = now_us(r);

    r->pass_us = now + r->opts.age_us / PASSES_PER_AGE;
    pass_begin(&r->request);
    if (!pass_is_wanted(&r->request) &&
        !walk_is_due(replica_walk_cost(r->opts.replica), walk_cost(n * KEYS_PER_TOMBSTONE, 0),
                     r->walked_us, now))
        return false;
    r->walked_us = now;
    return true;
}

static int find_range(struct reaper *r)
{
    const struct layout *layout = replica_layout(r->opts.replica);
    uint64_t time_us = cluster_now(r->opts.cluster).now_us;
    uint64_t old_counter = time_us - min_u64(time_us, r->opts.age_us);
    struct buf after = {0};
    size_t n_held = 0;
    int err;

    if (r->pos.len == 0 && !begin_pass(r))
        return 0;
    buf_add_span(&after, buf_span(&r->pos));
    err = replica_sweep(r->opts.replica, &r->pos, old_counter, on_found, r);
    if (err == 0)
        err = look(r, layout);
    for (size_t i = 0; err == 0 && i < r->ask.n; i++) {
        const struct reap_item *item = &r->ask.items[i];

        n_held += item->verdict == REAP_HELD;
        if (item->verdict == REAP_ALONE &&
            !r->opts.hand_over(r->opts.arg, item->key, item->version))
            r->pass_us = min_u64(r->pass_us, now_us(r) + tombstones_rest_us(r->opts.age_us));
    }
    if (n_held > 0)
        let_rest(r, &after, old_counter, n_held);
    buf_fini(&after);
    return err;
}

/* --- step 3 ----------------------------------------------------------------------------------- */

static int look_again(struct reaper *r, struct range *range)
{
    size_t n_same = 0;
    int err;

    r->until = buf_span(&range->last);
    do
        err = replica_sweep(r->opts.replica, &range->after, range->old_counter, on_found, r);
    while (err == 0 && range->after.len > 0 && span_cmp(buf_span(&range->after), r->until) < 0);
    r->until = (struct span){0};
    if (err == 0)
        err = look(r, range->layout);
    if (err < 0)
        return err;
    add_held(range, &r->ask);
    for (size_t i = 0; i < r->ask.n; i++)
        if (r->ask.items[i].verdict == REAP_HELD && *digest_for(range, &r->ask.items[i]) == 0)
            r->ask.items[n_same++] = r->ask.items[i];
    r->ask.n = n_same;
    r->ask.drops = true;
    r->n_drops_left = DROP_TRIES;
    return 0;
}

/* A tombstone that only some replicas have dropped would have to go alone, so this tries again. */
static int drop(struct reaper *r)
{
    size_t n_left = 0;
    int err = ask(r);

    for (size_t i = 0; err == 0 && i < r->ask.n; i++) {
        r->n_dropped += r->ask.items[i].verdict == REAP_HELD;
        if (r->ask.items[i].verdict == REAP_UNKNOWN) {
            r->ask.items[n_left] = r->ask.items[i];
            r->ask.items[n_left++].verdict = REAP_HELD;
        }
    }
    r->ask.n = n_left;
    r->n_drops_left = n_left > 0 ? r->n_drops_left - 1 : 0;
    return err;
}

static int drop_range(struct reaper *r, struct range *range)
{
    int err = range->layout == replica_layout(r->opts.replica) ? look_again(r, range) : 0;

    range_free(range);
    return r->n_drops_left > 0 ? drop(r) : err;
}

/* --- the task --------------------------------------------------------------------------------- */

static uint64_t next_find_us(const struct reaper *r)
{
    if (r->pos.len > 0)
        return r->find_us;
    if (!list_empty(&r->resting))
        return UINT64_MAX;
    return pass_is_wanted(&r->request) ? r->find_us : max_u64(r->find_us, r->pass_us);
}

int reaper_step(struct reaper *r, struct bg_step *step)
{
    struct range *next =
        list_empty(&r->resting) ? NULL : container_of(r->resting.next, struct range, link);
    uint64_t start_us = now_us(r), drop_us = next != NULL ? next->due_us : UINT64_MAX;
    int err;

    if (r->n_drops_left > 0) {
        err = drop(r);
    } else if (!replica_votes(r->opts.replica)) {
        step->pause_us = AGAIN_US;
        return BG_IDLE;
    } else if (next != NULL && drop_us <= start_us) {
        err = drop_range(r, next);
    } else if (next_find_us(r) <= start_us) {
        err = find_range(r);
        if (r->ask.n < FEW)
            r->find_us = now_us(r) + REST_IF_FEW * (now_us(r) - start_us);
    } else {
        step->pause_us = min_u64(drop_us, next_find_us(r)) - start_us;
        return next != NULL || r->pos.len > 0 ? BG_WORKING : BG_IDLE;
    }
    step->n_done = r->n_dropped;
    if (err < 0)
        pass_spoil(&r->request);
    if (r->n_drops_left > 0) {
        step->pause_us = AGAIN_US;
        return BG_WORKING;
    }
    put_down(r);
    step->has_finished = r->pos.len == 0 && list_empty(&r->resting);
    if (step->has_finished)
        pass_end(&r->request);
    if (err < 0)
        step->pause_us = FAILED_US;
    else if (replica_is_busy(r->opts.replica))
        step->pause_us = REST_IF_BUSY * (now_us(r) - start_us);
    return err < 0 ? err : BG_WORKING;
}

struct reaper *reaper_new(const struct reaper_opts *opts)
{
    struct reaper *r = calloc(1, sizeof(*r));

    if (r == NULL)
        return NULL;
    r->opts = *opts;
    /* The peers may not be known yet, and a pass skips the keys of those that seem down. */
    r->pass_us = now_us(r) + min_u64(opts->age_us / PASSES_PER_AGE, FAILED_US);
    list_init(&r->resting);
    return r;
}

void reaper_free(struct reaper *r)
{
    if (r == NULL)
        return;
    for (struct list *at = r->resting.next, *next; at != &r->resting; at = next) {
        next = at->next;
        range_free(container_of(at, struct range, link));
    }
    put_down(r);
    buf_fini(&r->pos);
    free(r);
}

struct pass_request *reaper_request(struct reaper *r)
{
    return &r->request;
}

uint64_t reaper_n_dropped(const struct reaper *r)
{
    return r->n_dropped;
}
