/* scrub.c - reads the whole store step by step, with pauses that make a pass take the period. */
#include "node/upkeep/scrub.h"

#include <errno.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/minmax.h"

#define STEP_BYTES (1u << 20)
/* Assumed size of the store until the first pass has found it out. */
#define SIZE_GUESS (1ull << 40)
#define AGAIN_US 10000000u  /* after an error */
#define FIRST_PASS_REST 50u /* times the duration of a step, as far as the period allows */
#define SAVES_PER_PERIOD 16u
#define SAVE_EVERY_MAX_US 60000000u
/* u64 first_us, last_us, size and pass_bytes; then the position. Versions up to 0.4.0 ignore it. */
#define STATE_SCRUB "scrub"
/* u64 last_us, which identifies the pass, and its last_snapshot. Versions up to 0.8.0 ignore it. */
#define STATE_BOUND "scrub-bound"

static uint64_t mono_us(const struct scrub *s)
{
    return s->opts.clock->mono_us(s->opts.clock);
}

static uint64_t wall_us(const struct scrub *s)
{
    return s->opts.clock->wall_us(s->opts.clock);
}

/* A pass that an older version began has no bound, and takes one at its next step. */
static void load_bound(struct scrub *s)
{
    struct buf state = {0};
    struct cursor c;
    uint64_t last_us;

    (void)s->opts.store->ops->state_get(s->opts.store, STATE_BOUND, &state);
    c = cursor_of(buf_span(&state));
    last_us = cursor_u64(&c);
    s->pass.last_snapshot = cursor_u64(&c);
    s->pass.is_bounded = s->has_saved_bound = c.err == 0 && last_us == s->last_us;
    buf_fini(&state);
}

static void save_bound(struct scrub *s)
{
    struct store *store = s->opts.store;
    struct buf state = {0};

    buf_u64(&state, s->last_us);
    buf_u64(&state, s->pass.last_snapshot);
    s->has_saved_bound =
        state.err == 0 && store->ops->state_put(store, STATE_BOUND, buf_span(&state)) == 0;
    buf_fini(&state);
}

void scrub_load(struct scrub *s)
{
    struct buf state = {0};
    struct cursor c;

    (void)s->opts.store->ops->state_get(s->opts.store, STATE_SCRUB, &state);
    c = cursor_of(buf_span(&state));
    s->first_us = state.len > 0 ? cursor_u64(&c) : wall_us(s);
    s->last_us = cursor_u64(&c);
    s->size = cursor_u64(&c);
    s->pass_bytes = cursor_u64(&c);
    if (c.err == 0)
        buf_set(&s->pass.pos, cursor_bytes(&c, cursor_left(&c)));
    if (s->pass.pos.len > 0)
        load_bound(s);
    s->saved_us = mono_us(s);
    buf_fini(&state);
}

static void save(struct scrub *s)
{
    struct store *store = s->opts.store;
    struct buf state = {0};

    if (store->ops->reserve_is_at_stake != NULL && store->ops->reserve_is_at_stake(store))
        return;
    if (s->pass.is_bounded && !s->has_saved_bound)
        save_bound(s);
    buf_u64(&state, s->first_us);
    buf_u64(&state, s->last_us);
    buf_u64(&state, s->size);
    buf_u64(&state, s->pass_bytes);
    buf_add_span(&state, buf_span(&s->pass.pos));
    if (state.err == 0)
        (void)store->ops->state_put(store, STATE_SCRUB, buf_span(&state));
    s->saved_us = mono_us(s);
    buf_fini(&state);
}

void scrub_save(struct scrub *s)
{
    if (s->pass.pos.len > 0)
        save(s);
}

/* Logs only the first of several errors in a row. */
static int fail(struct scrub *s, const char *what, int err, struct bg_step *step)
{
    if (err != -EINTR && !s->failing)
        log_event(EVENT_SCRUB_FAILED, "what=%s error=%s", what,
                  log_text(strerror(-err)));
    s->failing = err != -EINTR;
    step->pause_us = AGAIN_US;
    return err;
}

static int count_digests(struct scrub *s, struct bg_step *step)
{
    int err = replica_index(s->opts.replica, step->stop);

    if (err < 0) {
        s->indexed = false;
        return fail(s, "index", err, step);
    }
    s->failing = false;
    s->opts.on_indexed(s->opts.arg);
    return BG_WORKING;
}

/*
 * Returns how long to pause after a step that read so much. The store may have grown a lot since
 * the last pass. A pause ends with the period at the latest; a pass that is late keeps its pace.
 *
 * A pass that has read more than the store holds is chasing writes, such as recordings that are
 * named by time. It then speeds up so that all its further pauses add up to half a period.
 */
static uint64_t pause_us(const struct scrub *s, uint64_t n_bytes, uint64_t size)
{
    uint64_t period = s->opts.period_us, end = s->due_us, now = mono_us(s);
    uint64_t most = now < end ? end - now : period;
    double expected = (double)max_u64(size, replica_n_bytes(s->opts.replica));
    double us = (double)period * (double)n_bytes / expected;
    double overrun = (double)s->pass_bytes / expected;

    if (overrun > 1)
        us /= overrun * overrun * overrun;
    return us < (double)most ? (uint64_t)us : most;
}

/*
 * The first pass hurries, since a node may not run for a whole period. But small keys take much
 * time for their bytes, which clients should have.
 */
static uint64_t first_pause_us(const struct scrub *s, uint64_t n_bytes, uint64_t step_us)
{
    uint64_t size = s->size != 0 ? s->size : max_u64(s->pass_bytes, STEP_BYTES);
    uint64_t in_time_us = pause_us(s, n_bytes, size) / 2;

    return max_u64(pause_us(s, n_bytes, max_u64(size, SIZE_GUESS)),
                   min_u64(FIRST_PASS_REST * step_us, in_time_us));
}

/* On a slow disk, the step itself takes much of the time that its bytes may. */
static uint64_t rest_us(const struct scrub *s, uint64_t n_bytes, uint64_t step_us)
{
    uint64_t us = s->n_passes > 0 ? pause_us(s, n_bytes, s->size)
                                  : first_pause_us(s, n_bytes, step_us);

    us = max_u64(us - min_u64(us, step_us), min_u64(us, step_us));
    return s->opts.in_bursts && !replica_is_busy(s->opts.replica) ? min_u64(us, step_us) : us;
}

/* In bursts, a pass begins one period after the last has ended, whatever restarts lie between. */
static uint64_t sleep_us(const struct scrub *s)
{
    uint64_t age_us = wall_us(s) - s->last_us;

    if (!s->opts.in_bursts || s->pass.pos.len > 0 || s->last_us == 0)
        return 0;
    return s->opts.period_us - min_u64(age_us, s->opts.period_us);
}

static void forget_pass(struct scrub *s)
{
    s->pass_bytes = 0;
    scrub_pass_fini(&s->pass);
    s->has_saved_bound = false;
}

static int verify(struct scrub *s, struct bg_step *step)
{
    struct scrub_result res = {0};
    uint64_t old = s->opts.old_counter(s->opts.arg), now = mono_us(s);
    int err;

    if (pass_is_due(&s->request)) {
        forget_pass(s);
        pass_begin(&s->request);
    }
    step->pause_us = pass_is_wanted(&s->request) ? 0 : sleep_us(s);
    if (step->pause_us > 0)
        return BG_IDLE;
    if (s->pass.pos.len == 0)
        s->due_us = now + s->opts.period_us;
    err = replica_scrub(s->opts.replica, &s->pass, STEP_BYTES, old, s->opts.on_tombstone,
                        s->opts.arg, step->stop, &res);
    if (err < 0)
        return fail(s, "scrub", err, step);
    s->failing = false;
    s->pass_bytes += res.n_bytes;
    s->n_bytes += res.n_bytes;
    s->n_damaged += res.n_damaged;
    s->n_keys += res.n_keys;
    step->n_done = s->n_keys;
    if (!res.done) {
        uint64_t step_us = mono_us(s) - now;

        step->pause_us = pass_is_wanted(&s->request) ? step_us : rest_us(s, res.n_bytes, step_us);
        if (now - s->saved_us >= min_u64(s->opts.period_us / SAVES_PER_PERIOD, SAVE_EVERY_MAX_US))
            save(s);
        return BG_WORKING;
    }
    s->last_us = wall_us(s);
    s->n_passes++;
    step->has_finished = true;
    s->size = max_u64(s->pass_bytes, STEP_BYTES);
    forget_pass(s);
    save(s);
    pass_end(&s->request);
    if (!pass_is_wanted(&s->request))
        step->pause_us = s->due_us - min_u64(mono_us(s), s->due_us);
    return BG_IDLE;
}

int scrub_step(struct scrub *s, struct bg_step *step)
{
    return atomic_exchange(&s->indexed, true) ? verify(s, step) : count_digests(s, step);
}

struct scrub_progress scrub_progress(const struct scrub *s)
{
    uint64_t n_passes = s->n_passes; /* first, so that the other counts include these passes */
    uint64_t last_us = s->last_us, now = wall_us(s);

    return (struct scrub_progress){
        .n_passes = n_passes,
        .last_us = last_us,
        .n_keys = s->n_keys,
        .n_bytes = s->n_bytes,
        .n_damaged = s->n_damaged,
        .age_us = now - min_u64(now, last_us != 0 ? last_us : s->first_us),
        .period_us = s->opts.period_us,
    };
}

void scrub_fini(struct scrub *s)
{
    scrub_pass_fini(&s->pass);
}
