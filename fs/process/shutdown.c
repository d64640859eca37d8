/* shutdown.c - the main thread flushes, while a watcher thread handles signals and time limits. */
#include "fs/process/shutdown.h"

#include <signal.h>
#include <stdlib.h>

#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/host/process.h"
#include "fs/ops/pump.h"
#include "fs/process/detachment.h"

#define CALLS_LIMIT_US 5000000u
#define STALL_LIMIT_MS 10000u
#define STALL_TIMEOUTS 2u /* with write-behind, the stall limit is this many mount timeouts */
#define RETRY_NS 200000000
#define POLL_NS 20000000

enum phase { PHASE_SERVING, PHASE_FLUSHING, PHASE_DONE };

struct shutdown {
    const struct options *opts;
    struct mount *mount;
    pthread_t watcher;
    _Atomic enum phase phase;
    struct caller flusher; /* valid from PHASE_FLUSHING on */
    uint64_t n_losses;     /* fs->losses.n at the signal or detachment; else UINT64_MAX */
};

/* --- the watcher --- */

/* True if a stop signal came. Returns early when the phase changes. timeout: NULL for none. */
static bool await_signal(const struct timespec *timeout)
{
    sigset_t set;
    int sig;

    process_stop_signals(&set);
    sigaddset(&set, WAKE_SIGNAL);
    sig = sigtimedwait(&set, NULL, timeout);
    if (sig < 0 || sig == WAKE_SIGNAL)
        return false;
    log_event(EVENT_STOPPING, "signal=SIG%s", sigabbrev_np(sig));
    return true;
}

static bool poll_signal(void)
{
    return await_signal(&(struct timespec){.tv_nsec = POLL_NS});
}

static void *write_back_mappings(void *arg)
{
    const struct mount *m = arg;
    struct caller who;

    caller_begin(m->callers, CALL_NONE, 0, 0, 0, &who);
    fs_write_back_mappings(m->fs, &who);
    caller_end(&who);
    return NULL;
}

/*
 * Writes back mapped pages, and ends the request loop. The write-back needs its own thread, because
 * it may block in the kernel behind calls that this thread must stop. Returns true if a stop signal
 * came meanwhile.
 */
static bool end_session(struct shutdown *s)
{
    uint64_t until_us = clock_now_us() + CALLS_LIMIT_US;
    pthread_t writer;
    bool writes_back = pthread_create(&writer, NULL, write_back_mappings, s->mount) == 0;
    bool signalled = false;

    if (!writes_back)
        (void)write_back_mappings(s->mount);
    while (s->phase == PHASE_SERVING) {
        writes_back = writes_back && pthread_tryjoin_np(writer, NULL) != 0;
        if (!writes_back && notifier_leave(s->mount->notifier))
            pump_exit(s->mount->pump);
        if (clock_now_us() >= until_us)
            callers_stop_others(s->mount->callers, &s->flusher);
        signalled |= poll_signal();
    }
    if (writes_back)
        pthread_join(writer, NULL);
    return signalled;
}

/*
 * One batch, such as a directory's move, may take arbitrarily long. So a pending batch counts as
 * progress while it has no error and the cluster has a quorum.
 */
static bool makes_progress(struct fs *fs, uint64_t *n_stored)
{
    struct keycache_status behind = cluster_cache_status(fs->cluster, NULL, NULL);
    uint64_t before = *n_stored;
    struct err why;

    *n_stored = behind.n_batches + writeback_n_commits(fs->writeback) +
                scheduler_n_done(health_scheduler(cluster_health(fs->cluster)));
    return *n_stored != before ||
           (behind.age_us > 0 && behind.err == 0 && cluster_wait_ready(fs->cluster, 0, &why) == 0);
}

static uint64_t stall_limit_ms(const struct options *o, bool signalled)
{
    if (o->hard_ms != 0 && !signalled)
        return o->hard_ms;
    return o->policy.defers_changes ? STALL_TIMEOUTS * o->timeout_ms : STALL_LIMIT_MS;
}

static void limit_flush(struct shutdown *s, bool signalled)
{
    uint64_t since_us = clock_now_us(), n_stored = 0;

    while (s->phase == PHASE_FLUSHING) {
        if (makes_progress(s->mount->fs, &n_stored))
            since_us = clock_now_us();
        else if (clock_now_us() >= since_us + 1000 * stall_limit_ms(s->opts, signalled))
            caller_stop(&s->flusher);
        signalled |= poll_signal();
    }
}

/* Waits for a stop signal, an unmount or a detachment. True if it was a signal. */
static bool await_end(struct shutdown *s)
{
    struct detachment d;
    bool may_detach = s->opts->policy.is_fenced && detachment_init(&d, s->mount);
    const struct timespec period = {.tv_sec = DETACHMENT_PERIOD_S};
    bool signalled = false;

    while (!signalled && s->phase == PHASE_SERVING && !(may_detach && detachment_is_final(&d)))
        signalled = await_signal(may_detach ? &period : NULL);
    if (may_detach)
        detachment_fini(&d);
    return signalled;
}

static void *watch(void *arg)
{
    struct shutdown *s = arg;
    bool signalled = await_end(s);

    if (signalled || s->phase == PHASE_SERVING) {
        s->n_losses = s->mount->fs->losses.n;
        signalled |= end_session(s);
    }
    limit_flush(s, signalled);
    return NULL;
}

/* --- the main thread --- */

int shutdown_watch(const struct options *opts, struct mount *m, struct shutdown **out)
{
    struct shutdown *s = malloc(sizeof(*s));
    int err;

    if (s == NULL)
        return -ENOMEM;
    *s = (struct shutdown){.opts = opts, .mount = m, .n_losses = UINT64_MAX};
    err = -pthread_create(&s->watcher, NULL, watch, s);
    if (err < 0)
        free(s);
    else
        *out = s;
    return err;
}

static void enter(struct shutdown *s, enum phase phase)
{
    s->phase = phase;
    pthread_kill(s->watcher, WAKE_SIGNAL);
}

bool shutdown_finish(struct shutdown *s)
{
    struct fs *fs = s->mount->fs;
    uint64_t n_losses = fs->losses.n;
    bool is_complete;
    int err;

    caller_begin(s->mount->callers, CALL_NONE, 0, 0, 0, &s->flusher);
    enter(s, PHASE_FLUSHING);
    while (failure_is_temporary(err = fs_flush_all(fs, &s->flusher)) &&
           !caller_stopped(&s->flusher))
        (void)nanosleep(&(struct timespec){.tv_nsec = RETRY_NS}, NULL);
    enter(s, PHASE_DONE);
    pthread_join(s->watcher, NULL);
    caller_end(&s->flusher);
    fs_report_unstored(fs, -EINTR, "there was no time left");
    is_complete = err == 0 && fs->losses.n == min_u64(n_losses, s->n_losses);
    free(s);
    return is_complete;
}
