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

static uint64_t mono_us(const struct scrub *s)
{
    return s->opts.clock->mono_us(s->opts.clock);
}

/* Logs only the first of several errors in a row. */
static int fail(struct scrub *s, const char *what, int err, struct bg_step *step)
{
    if (err != -EINTR && !s->failing)
        log_event(LOG_LEVEL_ERROR, "scrub-failed", "what=%s error=%s", what,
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
 */
static uint64_t pause_us(const struct scrub *s, uint64_t n_bytes, uint64_t size)
{
    uint64_t period = s->opts.period_us, end = s->begun_us + period, now = mono_us(s);
    uint64_t most = now < end ? end - now : period;
    double us = (double)period * (double)n_bytes /
                (double)max_u64(size, replica_n_bytes(s->opts.replica));

    return us < (double)most ? (uint64_t)us : most;
}

/*
 * The first pass hurries, since a node may not run for a whole period. But small keys take much
 * time for their bytes, which clients should have.
 */
static uint64_t first_pause_us(const struct scrub *s, uint64_t n_bytes, uint64_t step_us)
{
    uint64_t in_time_us = pause_us(s, n_bytes, max_u64(s->pass_bytes, STEP_BYTES)) / 2;

    return max_u64(pause_us(s, n_bytes, SIZE_GUESS),
                   min_u64(FIRST_PASS_REST * step_us, in_time_us));
}

static int verify(struct scrub *s, struct bg_step *step)
{
    struct scrub_result res = {0};
    uint64_t old = s->opts.old_counter(s->opts.arg), now = mono_us(s), end_us;
    int err;

    if (s->pos.len == 0)
        s->begun_us = now;
    err = replica_scrub(s->opts.replica, &s->pos, STEP_BYTES, old, s->opts.on_tombstone,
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
        step->pause_us = s->size > 0 ? pause_us(s, res.n_bytes, s->size)
                                     : first_pause_us(s, res.n_bytes, mono_us(s) - now);
        return BG_WORKING;
    }
    s->last_us = s->opts.clock->wall_us(s->opts.clock);
    s->n_passes++;
    s->size = max_u64(s->pass_bytes, STEP_BYTES);
    s->pass_bytes = 0;
    buf_clear(&s->pos);
    end_us = s->begun_us + s->opts.period_us;
    step->pause_us = end_us - min_u64(mono_us(s), end_us);
    return BG_IDLE;
}

int scrub_step(struct scrub *s, struct bg_step *step)
{
    return atomic_exchange(&s->indexed, true) ? verify(s, step) : count_digests(s, step);
}

struct scrub_progress scrub_progress(const struct scrub *s)
{
    uint64_t n_passes = s->n_passes; /* first, so that the other counts include these passes */

    return (struct scrub_progress){n_passes, s->last_us, s->n_keys, s->n_bytes, s->n_damaged};
}

void scrub_fini(struct scrub *s)
{
    buf_fini(&s->pos);
}
