/*
 * bulk_copy.c - copies many keys to this node. It merges the key listings of this node and its
 * peers, decides for each key whether and from where to copy it (bulk_copy_plan.h), and runs as
 * many of those copies (rescue.h) at a time as the rate limit allows (throttle.h).
 */
#include "node/repair/bulk_copy.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/base/transition.h"
#include "node/repair/key_filter.h"
#include "node/repair/bulk_copy_plan.h"
#include "node/repair/throttle.h"

#define KEY_SHOWN_MAX 64U

enum bulk_copy_state { BULK_COPY_IDLE, BULK_COPY_LISTING, BULK_COPY_DRAINING, BULK_COPY_CLOSED };

static const unsigned transitions[] = {
    [BULK_COPY_IDLE] = TO(BULK_COPY_LISTING) | TO(BULK_COPY_CLOSED),
    [BULK_COPY_LISTING] = TO(BULK_COPY_DRAINING) | TO(BULK_COPY_IDLE) | TO(BULK_COPY_CLOSED),
    [BULK_COPY_DRAINING] = TO(BULK_COPY_CLOSED),
    [BULK_COPY_CLOSED] = 0,
};

/* A recovery lists twice. Versions cannot tell which keys are new, since clocks may be wrong. */
enum bulk_copy_pass { PASS_NOTE, PASS_COPY };

struct bulk_copy {
    struct bulk_copy_opts opts;
    enum bulk_copy_state state;
    struct timer timer;                   /* the next step */
    struct throttle throttle;             /* its window has the rescues */
    bool is_stopping;                     /* a rescue that ends now must not free the bulk copy */
    uint64_t n_expected[WINDOW_SIZE_MAX]; /* by slot: the bytes that it has added to the counts */
    struct verified verified;

    enum bulk_copy_pass pass;
    struct key_filter *noted; /* owned; NULL unless it is a recovery */
    struct key_merge *merge;
    struct merged_key next; /* taken from the merge, but not begun */
    bool has_next;
    struct buf position; /* the last key begun */

    unsigned n_peers;
    struct key_source sources[]; /* the peers, then this node */
};

void bulk_copy_wake(struct bulk_copy *bc)
{
    repair_timer_set(bc->opts.part, &bc->timer, repair_now_us(bc->opts.part));
}

static void bulk_copy_free(struct bulk_copy *bc)
{
    verified_fini(&bc->verified);
    buf_fini(&bc->position);
    free(bc->noted);
    free(bc);
}

/* --- rescues ---------------------------------------------------------------------------------- */

static struct bulk_copy *bulk_copy_of(const struct window_slot *slot)
{
    return container_of(slot->window, struct bulk_copy, throttle.window);
}

static void log_key(enum log_event event, const struct rescue *r)
{
    struct span key = rescue_key(r);

    log_event(event, "key=%s reason=%s", log_quote(key.data, key.len), log_text(rescue_why(r)));
}

static void on_failed(void *arg, const struct rescue *r, unsigned tries, struct rescue_plan *plan)
{
    struct bulk_copy *bc = bulk_copy_of(arg);

    bulk_copy_plan_retry(&bc->opts, rescue_key(r), tries, plan);
    if (tries == STUCK_TRIES && plan->way != RESCUE_NOBODY)
        log_key(EVENT_KEY_WAITS, r);
    bc->opts.part->changed(bc->opts.part->arg);
}

static uint64_t on_bytes(void *arg, uint64_t n)
{
    struct bulk_copy *bc = bulk_copy_of(arg);
    struct phase_progress *copied;

    bc->opts.part->copied->n_bytes += n;
    if (bc->state == BULK_COPY_CLOSED)
        return 0;
    copied = &bc->opts.counts->copied;
    copied->bytes_done += n;
    copied->bytes_found = max_u64(copied->bytes_found, copied->bytes_done);
    bulk_copy_wake(bc);
    return throttle_charge(&bc->throttle, n);
}

static void on_turn(void *arg)
{
    if (bulk_copy_of(arg)->state != BULK_COPY_CLOSED)
        bulk_copy_wake(bulk_copy_of(arg));
}

/* Most blocks of a snapshot's key were here already. */
static void count_done(struct bulk_copy *bc, const struct window_slot *slot, const struct rescue *r)
{
    struct phase_progress *copied = &bc->opts.counts->copied;
    uint64_t n_expected = bc->n_expected[slot->index];

    copied->keys_done++;
    copied->bytes_found -= min_u64(n_expected - min_u64(n_expected, rescue_n_copied(r)),
                                   copied->bytes_found - copied->bytes_done);
}

static void on_rescued(void *arg, struct rescue *r)
{
    struct bulk_copy *bc = bulk_copy_of(arg);

    window_leave(arg);
    bc->opts.part->copied->n_keys += rescue_stored(r);
    bc->opts.part->copied->n_caught_up += rescue_stored(r) && bc->opts.purpose == COPY_CATCH_UP;
    if (bc->state == BULK_COPY_CLOSED) {
        if (bc->throttle.window.n == 0 && !bc->is_stopping)
            bulk_copy_free(bc);
        return;
    }
    throttle_end_key(&bc->throttle);
    count_done(bc, arg, r);
    if (rescue_gave_up(r) && bc->opts.purpose == COPY_CATCH_UP) {
        bc->opts.part->copied->n_failed++;
        /* -ESTALE: the key is being written, and its writer brings it here. */
        bc->opts.part->copied->n_missed += rescue_error(r) != -ESTALE;
    } else if (rescue_gave_up(r)) {
        bc->opts.counts->n_lost++;
        log_key(EVENT_KEY_LOST, r);
    }
    bulk_copy_wake(bc);
}

static bool may_have_lost_blocks(const struct bulk_copy *bc)
{
    return bc->opts.purpose == COPY_RECOVERY && !replica_began_empty(bc->opts.part->opts->replica);
}

/* 0, -ENOMEM, or -EAGAIN: the bulk copy is woken when it may go on. */
static int start_rescue(struct bulk_copy *bc, const struct key_plan *plan)
{
    struct rescue_opts opts = {
        .part = bc->opts.part,
        .layout = bc->opts.layout,
        .purpose = bc->opts.purpose,
        .key = bc->next.key,
        .plan = plan->rescue,
        .n_new_bytes = plan->n_new_bytes,
        .suspect = plan->suspect,
        .census = bc->opts.census,
        .verified = may_have_lost_blocks(bc) ? &bc->verified : NULL,
        .on_turn = on_turn,
        .again = on_failed,
        .on_bytes = on_bytes,
        .done = on_rescued,
    };
    uint64_t size = opts.plan.is_tree ? 0 : opts.plan.size; /* blocks count from its turn on */
    struct window_slot *slot;
    struct rescue *r;

    if (!throttle_has_room(&bc->throttle, size))
        return -EAGAIN;
    opts.arg = slot = window_enter(&bc->throttle.window, NULL, size);
    if (window_begun(slot, rescue_start(&opts, &r) == 0 ? r : NULL) < 0)
        return -ENOMEM;
    bc->n_expected[slot->index] = plan->n_bytes;
    bc->opts.counts->copied.keys_found++;
    bc->opts.counts->copied.bytes_found += plan->n_bytes;
    throttle_begin_key(&bc->throttle, size);
    if (throttle_is_ahead(&bc->throttle))
        bulk_copy_wake(bc); /* to set its timer */
    return 0;
}

enum rivalry { RIVALS_NONE, RIVALS_APART, RIVALS_SHARE };

/* Compares a rescue that awaits a turn with those that hold one. */
static enum rivalry find_rivals(const struct bulk_copy *bc, const struct rescue *r)
{
    enum rivalry found = RIVALS_NONE;

    for (struct window_slot *at = NULL; (at = window_next(&bc->throttle.window, at)) != NULL;) {
        if (rescue_turn(at->op) != TURN_HELD)
            continue;
        if (rescue_may_share_blocks(at->op, r))
            return RIVALS_SHARE;
        found = RIVALS_APART;
    }
    return found;
}

/* Oldest first. False: one waits for the throttle, so that no further key should begin. */
static bool grant_turns(struct bulk_copy *bc)
{
    struct throttle *t = &bc->throttle;

    for (struct window_slot *at = window_next(&t->window, NULL), *next; at != NULL; at = next) {
        enum rivalry rivals;
        uint64_t growth;

        next = window_next(&t->window, at);
        if (rescue_turn(at->op) != TURN_AWAITED ||
            (rivals = find_rivals(bc, at->op)) == RIVALS_SHARE)
            continue;
        growth = max_u64(rescue_turn_size(at->op), at->n_bytes) - at->n_bytes;
        if (rivals == RIVALS_NONE ? throttle_is_ahead(t) : !throttle_may_grow(t, growth))
            return false;
        throttle_grow(t, at, growth);
        rescue_take_turn(at->op);
    }
    return true;
}

void bulk_copy_explain(const struct bulk_copy *bc, char text[WAITS_FOR_LEN],
                       char anonymous[WAITS_FOR_LEN])
{
    for (struct window_slot *at = NULL; (at = window_next(&bc->throttle.window, at)) != NULL;) {
        const struct rescue *r = at->op;
        struct span key = rescue_key(r);

        if (rescue_tries(r) < STUCK_TRIES)
            continue;
        (void)snprintf(text, WAITS_FOR_LEN, "key %s: %s",
                       log_quote(key.data, min_u64(key.len, KEY_SHOWN_MAX)), rescue_why(r));
        (void)snprintf(anonymous, WAITS_FOR_LEN, "a key: %s", rescue_why(r));
        return;
    }
}

/* --- listing ---------------------------------------------------------------------------------- */

static void on_merge_ready(void *arg)
{
    bulk_copy_wake(arg);
}

static int merge_open(struct bulk_copy *bc)
{
    struct key_merge_opts opts = {
        .client = bc->opts.part->opts->client,
        .layout = bc->opts.layout,
        .sources = bc->sources,
        .n_sources = bc->n_peers + 1,
        .buckets = bc->opts.buckets,
        .start_after = buf_span(&bc->position),
        .timeout_ms = REPAIR_TIMEOUT_MS,
        .on_ready = on_merge_ready,
        .arg = bc,
    };
    int err = key_merge_new(&opts, &bc->merge);

    if (err == 0)
        work_begin(bc->opts.part->work);
    return err;
}

static void end_listing(struct bulk_copy *bc, enum bulk_copy_state state)
{
    if (bc->merge != NULL)
        key_merge_close(bc->merge, work_ended, bc->opts.part->work);
    bc->merge = NULL;
    bc->has_next = false;
    TRANSITION(transitions, bc->state, state);
}

/* Deals with bc->next. Returns as start_rescue(). */
static int take_key(struct bulk_copy *bc)
{
    bool is_new = bc->noted != NULL && !key_filter_may_have(bc->noted, bc->next.key);
    struct listed_key listed = {bc->next.key, bc->next.entries, bc->sources, bc->n_peers, is_new};
    struct key_plan plan;

    if (bc->pass == PASS_NOTE) {
        key_filter_add(bc->noted, listed.key);
        return 0;
    }
    plan = bulk_copy_plan(&bc->opts, &listed);
    if (plan.action == KEY_COPY)
        return start_rescue(bc, &plan);
    if (plan.action == KEY_UNDECIDED && !room_suffices(bc->opts.part->room, plan.n_new_bytes)) {
        bc->opts.part->copied->n_missed++;
        return 0;
    }
    if (plan.action == KEY_UNDECIDED)
        return bc->opts.on_undecided(bc->opts.arg, listed.key, plan.rescue.size) ? 0 : -EAGAIN;
    bc->opts.counts->n_kept++;
    return 0;
}

/* 0: all keys are begun. -EAGAIN; -ENOMEM; -EHOSTDOWN: the merge has failed. */
static int take_keys(struct bulk_copy *bc)
{
    int err = bc->merge == NULL ? merge_open(bc) : 0;

    while (err == 0) {
        int found = bc->has_next ? 1 : key_merge_next(bc->merge, &bc->next);

        if (found != 1)
            return found == 0 || found == -EAGAIN ? found : -EHOSTDOWN;
        err = take_key(bc);
        bc->has_next = err < 0;
        if (err == 0) {
            /* Without memory the position is empty, and a resumed listing starts over. */
            buf_set(&bc->position, bc->next.key);
        }
    }
    return err;
}

static void end_pass(struct bulk_copy *bc)
{
    if (bc->pass == PASS_COPY) {
        end_listing(bc, BULK_COPY_DRAINING);
        return;
    }
    end_listing(bc, BULK_COPY_LISTING);
    bc->pass = PASS_COPY;
    buf_clear(&bc->position);
    bulk_copy_wake(bc);
}

static void interrupt(struct bulk_copy *bc, int err)
{
    unsigned node = bc->opts.part->opts->self;
    const struct err *cause;
    struct err why;

    if (err == -ENOMEM) {
        err_set(&why, err, "out of memory");
    } else {
        node = key_merge_failed(bc->merge, &cause);
        why = *cause;
    }
    end_listing(bc, BULK_COPY_IDLE);
    bc->opts.on_interrupted(bc->opts.arg, node, &why);
}

static void step(struct timer *t)
{
    struct bulk_copy *bc = container_of(t, struct bulk_copy, timer);
    const struct repair_part *part = bc->opts.part;
    uint64_t begun_us = repair_now_us(part);
    int err = -EAGAIN;
    bool has_granted;

    throttle_update(&bc->throttle);
    has_granted = grant_turns(bc);
    /* A wait that has ended since it denied a turn needs the timer too. */
    if ((bc->state == BULK_COPY_LISTING || !has_granted) && bc->throttle.next_us > begun_us)
        repair_timer_set(part, t, bc->throttle.next_us);
    else if (bc->state == BULK_COPY_LISTING && has_granted)
        err = take_keys(bc);
    part->changed(part->arg);
    if (err == 0)
        end_pass(bc);
    if (err < 0 && err != -EAGAIN)
        interrupt(bc, err);
    else if (bc->state == BULK_COPY_DRAINING && bc->throttle.window.n == 0)
        bc->opts.on_done(bc->opts.arg);
}

void bulk_copy_from(struct bulk_copy *bc, bool (*is_source)(void *arg, unsigned node))
{
    const struct layout *l = bc->opts.layout;
    unsigned self = bc->opts.part->opts->self;

    end_listing(bc, BULK_COPY_LISTING);
    bc->n_peers = 0;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (i != self && layout_shares(l, self, i) && is_source(bc->opts.arg, i))
            bc->sources[bc->n_peers++] = (struct key_source){i, self};
    bc->sources[bc->n_peers] = (struct key_source){self, self};
    bulk_copy_wake(bc);
}

/* --- life cycle ------------------------------------------------------------------------------- */

int bulk_copy_new(const struct bulk_copy_opts *opts, struct bulk_copy **out)
{
    struct bulk_copy *bc =
        calloc(1, sizeof(*bc) + (opts->layout->n_nodes + 1) * sizeof(bc->sources[0]));

    if (bc == NULL)
        return -ENOMEM;
    bc->pass = opts->purpose == COPY_RECOVERY ? PASS_NOTE : PASS_COPY;
    if (bc->pass == PASS_NOTE && (bc->noted = key_filter_new(opts->n_expected)) == NULL) {
        free(bc);
        return -ENOMEM;
    }
    bc->opts = *opts;
    bc->timer.fire = step;
    throttle_init(&bc->throttle, opts->part, opts->layout);
    *opts->counts = (struct bulk_copy_counts){0};
    *out = bc;
    return 0;
}

void bulk_copy_close(struct bulk_copy *bc)
{
    if (bc == NULL)
        return;
    repair_timer_clear(bc->opts.part, &bc->timer);
    end_listing(bc, BULK_COPY_CLOSED);
    bc->is_stopping = true;
    for (struct window_slot *at = window_next(&bc->throttle.window, NULL), *next; at != NULL;
         at = next) {
        next = window_next(&bc->throttle.window, at);
        rescue_stop(at->op);
    }
    bc->is_stopping = false;
    if (bc->throttle.window.n == 0)
        bulk_copy_free(bc);
}
