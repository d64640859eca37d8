/* pull.c - lists keys, has each planned (pull_plan.h), and runs the rescues within the throttle. */
#include "node/repair/pull.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/base/transition.h"
#include "node/repair/key_filter.h"
#include "node/repair/pull_plan.h"
#include "node/repair/throttle.h"

#define KEY_SHOWN_MAX 64U

enum pull_state { PULL_IDLE, PULL_LISTING, PULL_DRAINING, PULL_CLOSED };

static const unsigned transitions[] = {
    [PULL_IDLE] = TO(PULL_LISTING) | TO(PULL_CLOSED),
    [PULL_LISTING] = TO(PULL_DRAINING) | TO(PULL_IDLE) | TO(PULL_CLOSED),
    [PULL_DRAINING] = TO(PULL_CLOSED),
    [PULL_CLOSED] = 0,
};

/* A recovery lists twice. Versions cannot tell which keys are new, since clocks may be wrong. */
enum pull_pass { PASS_NOTE, PASS_COPY };

struct pull {
    struct pull_opts opts;
    enum pull_state state;
    struct timer timer;       /* the next step */
    struct throttle throttle; /* its window has the rescues */
    bool is_stopping;         /* a rescue that ends now must not free the pull */

    enum pull_pass pass;
    struct key_filter *noted; /* owned; NULL unless it is a recovery */
    struct key_merge *merge;
    struct merged_key next; /* taken from the merge, but not begun */
    bool has_next;
    struct buf position; /* the last key begun */

    unsigned n_peers;
    struct key_source sources[]; /* the peers, then this node */
};

void pull_wake(struct pull *p)
{
    repair_timer_set(p->opts.part, &p->timer, repair_now_us(p->opts.part));
}

static void pull_free(struct pull *p)
{
    buf_fini(&p->position);
    free(p->noted);
    free(p);
}

/* --- rescues ---------------------------------------------------------------------------------- */

static struct pull *pull_of(const struct window_slot *slot)
{
    return container_of(slot->window, struct pull, throttle.window);
}

static void log_key(enum log_level level, const char *event, const struct rescue *r)
{
    struct span key = rescue_key(r);

    log_event(level, event, "key=%s reason=%s", log_quote(key.data, key.len),
              log_text(rescue_why(r)));
}

static void on_failed(void *arg, const struct rescue *r, unsigned tries, struct rescue_plan *plan)
{
    struct pull *p = pull_of(arg);

    pull_plan_retry(&p->opts, rescue_key(r), tries, plan);
    if (tries == STUCK_TRIES && plan->way != RESCUE_NOBODY)
        log_key(LOG_LEVEL_WARN, "key-waits", r);
    p->opts.part->changed(p->opts.part->arg);
}

static uint64_t on_bytes(void *arg, uint64_t n)
{
    struct pull *p = pull_of(arg);
    struct phase_progress *copied;

    p->opts.part->copied->n_bytes += n;
    if (p->state == PULL_CLOSED)
        return 0;
    copied = &p->opts.counts->copied;
    copied->bytes_done += n;
    copied->bytes_found = max_u64(copied->bytes_found, copied->bytes_done);
    pull_wake(p);
    return throttle_charge(&p->throttle, n);
}

static void on_rescued(void *arg, struct rescue *r)
{
    struct pull *p = pull_of(arg);

    window_leave(arg);
    p->opts.part->copied->n_keys += rescue_stored(r);
    p->opts.part->copied->n_caught_up += rescue_stored(r) && p->opts.purpose == COPY_CATCH_UP;
    if (p->state == PULL_CLOSED) {
        if (p->throttle.window.n == 0 && !p->is_stopping)
            pull_free(p);
        return;
    }
    throttle_end_key(&p->throttle);
    p->opts.counts->copied.keys_done++;
    if (rescue_gave_up(r) && p->opts.purpose == COPY_CATCH_UP) {
        p->opts.part->copied->n_failed++;
        /* -ESTALE: the key is being written, and its writer brings it here. */
        p->opts.part->copied->n_missed += rescue_error(r) != -ESTALE;
    } else if (rescue_gave_up(r)) {
        p->opts.counts->n_lost++;
        log_key(LOG_LEVEL_ERROR, "key-lost", r);
    }
    pull_wake(p);
}

/* 0, -ENOMEM, or -EAGAIN: the pull is woken when it may go on. */
static int start_rescue(struct pull *p, const struct key_plan *plan)
{
    struct rescue_opts opts = {
        .part = p->opts.part,
        .layout = p->opts.layout,
        .purpose = p->opts.purpose,
        .key = p->next.key,
        .plan = plan->rescue,
        .n_new_bytes = plan->n_new_bytes,
        .suspect = plan->suspect,
        .census = p->opts.census,
        .again = on_failed,
        .on_bytes = on_bytes,
        .done = on_rescued,
    };
    struct window_slot *slot;
    struct rescue *r;

    if (!throttle_has_room(&p->throttle, opts.plan.size))
        return -EAGAIN;
    opts.arg = slot = window_enter(&p->throttle.window, NULL, opts.plan.size);
    if (window_begun(slot, rescue_start(&opts, &r) == 0 ? r : NULL) < 0)
        return -ENOMEM;
    p->opts.counts->copied.keys_found++;
    p->opts.counts->copied.bytes_found += plan->n_bytes;
    throttle_begin_key(&p->throttle, opts.plan.size);
    if (throttle_is_ahead(&p->throttle))
        pull_wake(p); /* to set its timer */
    return 0;
}

void pull_explain(const struct pull *p, char text[WAITS_FOR_LEN], char anonymous[WAITS_FOR_LEN])
{
    for (struct window_slot *at = NULL; (at = window_next(&p->throttle.window, at)) != NULL;) {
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
    pull_wake(arg);
}

static int merge_open(struct pull *p)
{
    struct key_merge_opts opts = {
        .client = p->opts.part->opts->client,
        .layout = p->opts.layout,
        .sources = p->sources,
        .n_sources = p->n_peers + 1,
        .buckets = p->opts.buckets,
        .start_after = buf_span(&p->position),
        .timeout_ms = REPAIR_TIMEOUT_MS,
        .on_ready = on_merge_ready,
        .arg = p,
    };
    int err = key_merge_new(&opts, &p->merge);

    if (err == 0)
        work_begin(p->opts.part->work);
    return err;
}

static void end_listing(struct pull *p, enum pull_state state)
{
    if (p->merge != NULL)
        key_merge_close(p->merge, work_ended, p->opts.part->work);
    p->merge = NULL;
    p->has_next = false;
    TRANSITION(transitions, p->state, state);
}

/* Deals with p->next. Returns as start_rescue(). */
static int take_key(struct pull *p)
{
    bool is_new = p->noted != NULL && !key_filter_may_have(p->noted, p->next.key);
    struct listed_key listed = {p->next.key, p->next.entries, p->sources, p->n_peers, is_new};
    struct key_plan plan;

    if (p->pass == PASS_NOTE) {
        key_filter_add(p->noted, listed.key);
        return 0;
    }
    plan = pull_plan(&p->opts, &listed);
    if (plan.action == KEY_COPY)
        return start_rescue(p, &plan);
    if (plan.action == KEY_UNDECIDED && !room_suffices(p->opts.part->room, plan.n_new_bytes)) {
        p->opts.part->copied->n_missed++;
        return 0;
    }
    if (plan.action == KEY_UNDECIDED)
        return p->opts.on_undecided(p->opts.arg, listed.key, plan.rescue.size) ? 0 : -EAGAIN;
    p->opts.counts->n_kept++;
    return 0;
}

/* 0: all keys are begun. -EAGAIN; -ENOMEM; -EHOSTDOWN: the merge has failed. */
static int take_keys(struct pull *p)
{
    int err = p->merge == NULL ? merge_open(p) : 0;

    while (err == 0) {
        int found = p->has_next ? 1 : key_merge_next(p->merge, &p->next);

        if (found != 1)
            return found == 0 || found == -EAGAIN ? found : -EHOSTDOWN;
        err = take_key(p);
        p->has_next = err < 0;
        if (err == 0) {
            /* Without memory the position is empty, and a resumed listing starts over. */
            buf_set(&p->position, p->next.key);
        }
    }
    return err;
}

static void end_pass(struct pull *p)
{
    if (p->pass == PASS_COPY) {
        end_listing(p, PULL_DRAINING);
        return;
    }
    end_listing(p, PULL_LISTING);
    p->pass = PASS_COPY;
    buf_clear(&p->position);
    pull_wake(p);
}

static void interrupt(struct pull *p, int err)
{
    unsigned node = p->opts.part->opts->self;
    const struct err *cause;
    struct err why;

    if (err == -ENOMEM) {
        err_set(&why, err, "out of memory");
    } else {
        node = key_merge_failed(p->merge, &cause);
        why = *cause;
    }
    end_listing(p, PULL_IDLE);
    p->opts.on_interrupted(p->opts.arg, node, &why);
}

static void step(struct timer *t)
{
    struct pull *p = container_of(t, struct pull, timer);
    const struct repair_part *part = p->opts.part;
    int err = -EAGAIN;

    throttle_update(&p->throttle);
    if (p->state == PULL_LISTING && throttle_is_ahead(&p->throttle))
        repair_timer_set(part, t, p->throttle.next_us);
    else if (p->state == PULL_LISTING)
        err = take_keys(p);
    part->changed(part->arg);
    if (err == 0)
        end_pass(p);
    if (err < 0 && err != -EAGAIN)
        interrupt(p, err);
    else if (p->state == PULL_DRAINING && p->throttle.window.n == 0)
        p->opts.on_done(p->opts.arg);
}

void pull_from(struct pull *p, bool (*is_source)(void *arg, unsigned node))
{
    const struct layout *l = p->opts.layout;
    unsigned self = p->opts.part->opts->self;

    end_listing(p, PULL_LISTING);
    p->n_peers = 0;
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (i != self && layout_shares(l, self, i) && is_source(p->opts.arg, i))
            p->sources[p->n_peers++] = (struct key_source){i, self};
    p->sources[p->n_peers] = (struct key_source){self, self};
    pull_wake(p);
}

/* --- life cycle ------------------------------------------------------------------------------- */

int pull_new(const struct pull_opts *opts, struct pull **out)
{
    struct pull *p = calloc(1, sizeof(*p) + (opts->layout->n_nodes + 1) * sizeof(p->sources[0]));

    if (p == NULL)
        return -ENOMEM;
    p->pass = opts->purpose == COPY_RECOVERY ? PASS_NOTE : PASS_COPY;
    if (p->pass == PASS_NOTE && (p->noted = key_filter_new(opts->n_expected)) == NULL) {
        free(p);
        return -ENOMEM;
    }
    p->opts = *opts;
    p->timer.fire = step;
    throttle_init(&p->throttle, opts->part, opts->layout);
    *opts->counts = (struct pull_counts){0};
    *out = p;
    return 0;
}

void pull_close(struct pull *p)
{
    if (p == NULL)
        return;
    repair_timer_clear(p->opts.part, &p->timer);
    end_listing(p, PULL_CLOSED);
    p->is_stopping = true;
    for (struct window_slot *at = window_next(&p->throttle.window, NULL), *next; at != NULL;
         at = next) {
        next = window_next(&p->throttle.window, at);
        rescue_stop(at->op);
    }
    p->is_stopping = false;
    if (p->throttle.window.n == 0)
        pull_free(p);
}
