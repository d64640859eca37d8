/*
 * scrub.c - a thread that reads the whole store once in a period: step by step, with pauses that
 * make a pass take the period.
 */
#include "node/upkeep/scrub.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/log.h"
#include "common/base/minmax.h"

#define STEP_BYTES (1u << 20)
/* Assumed size of the store until the first pass has found it out. */
#define SIZE_GUESS (1ull << 40)
#define AGAIN_US 10000000u  /* after an error */
#define FIRST_PASS_REST 50u /* times the duration of a step, as far as the period allows */

struct scrub {
    struct scrub_opts opts;
    pthread_t thread;
    _Atomic bool stop;
    pthread_mutex_t lock;
    pthread_cond_t wake;
    bool stale; /* guarded by lock, like progress: count the digests anew */
    struct scrub_progress progress;

    /* Of the pass under way; only the thread uses them. */
    struct buf pos;
    uint64_t begun_us, n_bytes;
    uint64_t size; /* of the whole store, by the last pass; 0: this is the first */
    bool failing;  /* logged already */
};

static uint64_t mono_us(const struct scrub *s)
{
    return s->opts.clock->mono_us(s->opts.clock);
}

/* Waits for that long, or until the thread is to stop or to count the digests. */
static void scrub_wait(struct scrub *s, uint64_t us)
{
    struct timespec ts = clock_after_us(us);

    pthread_mutex_lock(&s->lock);
    while (!atomic_load(&s->stop) && !s->stale &&
           pthread_cond_clockwait(&s->wake, &s->lock, CLOCK_MONOTONIC, &ts) != ETIMEDOUT)
        ;
    pthread_mutex_unlock(&s->lock);
}

/* Logs only the first of several errors in a row, and pauses. */
static void scrub_failed(struct scrub *s, const char *what, int err)
{
    if (err != -EINTR && !s->failing)
        log_event(LOG_LEVEL_ERROR, "scrub-failed", "what=%s error=%s", what,
                  log_quote(strerror(-err), strlen(strerror(-err))));
    s->failing = err != -EINTR;
    scrub_wait(s, AGAIN_US);
}

static bool take_stale(struct scrub *s)
{
    bool stale;

    pthread_mutex_lock(&s->lock);
    stale = s->stale;
    s->stale = false;
    pthread_mutex_unlock(&s->lock);
    return stale;
}

static void scrub_index(struct scrub *s)
{
    int err;

    while (!atomic_load(&s->stop)) {
        (void)take_stale(s);
        err = replica_index(s->opts.replica, &s->stop);
        if (err == 0) {
            s->failing = false;
            s->opts.on_indexed(s->opts.arg);
            return;
        }
        scrub_failed(s, "index", err);
    }
}

static void note_step(struct scrub *s, const struct scrub_result *res)
{
    struct clock *clock = s->opts.clock;

    pthread_mutex_lock(&s->lock);
    s->progress.n_keys += res->n_keys;
    s->progress.n_bytes += res->n_bytes;
    s->progress.n_damaged += res->n_damaged;
    if (res->done) {
        s->progress.n_passes++;
        s->progress.last_us = clock->wall_us(clock);
    }
    pthread_mutex_unlock(&s->lock);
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
    uint64_t in_time_us = pause_us(s, n_bytes, max_u64(s->n_bytes, STEP_BYTES)) / 2;

    return max_u64(pause_us(s, n_bytes, SIZE_GUESS),
                   min_u64(FIRST_PASS_REST * step_us, in_time_us));
}

/* Verifies the next part of the store. Returns how long to pause afterwards. */
static uint64_t scrub_step(struct scrub *s)
{
    struct scrub_result res = {0};
    uint64_t old = s->opts.old_counter(s->opts.arg), now = mono_us(s);
    int err;

    if (s->pos.len == 0)
        s->begun_us = now;
    err = replica_scrub(s->opts.replica, &s->pos, STEP_BYTES, old, s->opts.on_tombstone,
                        s->opts.arg, &s->stop, &res);
    if (err != 0) {
        scrub_failed(s, "scrub", err);
        return 0;
    }
    s->failing = false;
    s->n_bytes += res.n_bytes;
    note_step(s, &res);
    if (!res.done)
        return s->size > 0 ? pause_us(s, res.n_bytes, s->size)
                           : first_pause_us(s, res.n_bytes, mono_us(s) - now);
    s->size = s->n_bytes > STEP_BYTES ? s->n_bytes : STEP_BYTES;
    s->n_bytes = 0;
    buf_clear(&s->pos);
    now = mono_us(s);
    return now < s->begun_us + s->opts.period_us ? s->begun_us + s->opts.period_us - now : 0;
}

static void *scrub_thread(void *arg)
{
    struct scrub *s = arg;

    scrub_index(s);
    while (!atomic_load(&s->stop)) {
        if (take_stale(s))
            scrub_index(s);
        else
            scrub_wait(s, scrub_step(s));
    }
    return NULL;
}

int scrub_new(const struct scrub_opts *opts, struct scrub **out)
{
    struct scrub *s = calloc(1, sizeof(*s));
    int err;

    if (s == NULL)
        return -ENOMEM;
    s->opts = *opts;
    pthread_mutex_init(&s->lock, NULL);
    pthread_cond_init(&s->wake, NULL);
    err = pthread_create(&s->thread, NULL, scrub_thread, s);
    if (err != 0) {
        pthread_cond_destroy(&s->wake);
        pthread_mutex_destroy(&s->lock);
        free(s);
        return -err;
    }
    pthread_setname_np(s->thread, "kv-scrub");
    *out = s;
    return 0;
}

void scrub_stop(struct scrub *s)
{
    pthread_mutex_lock(&s->lock);
    atomic_store(&s->stop, true);
    pthread_cond_signal(&s->wake);
    pthread_mutex_unlock(&s->lock);
    pthread_join(s->thread, NULL);
}

void scrub_free(struct scrub *s)
{
    if (s == NULL)
        return;
    pthread_cond_destroy(&s->wake);
    pthread_mutex_destroy(&s->lock);
    buf_fini(&s->pos);
    free(s);
}

void scrub_reindex(struct scrub *s)
{
    pthread_mutex_lock(&s->lock);
    s->stale = true;
    pthread_cond_signal(&s->wake);
    pthread_mutex_unlock(&s->lock);
}

void scrub_get_progress(struct scrub *s, struct scrub_progress *out)
{
    pthread_mutex_lock(&s->lock);
    *out = s->progress;
    pthread_mutex_unlock(&s->lock);
}
