/*
 * testbed_loop.c - the event loops of all clients, and their clock.
 *
 * These replace transport_http.h. An I/O thread ends at once. Its jobs and timers run on the thread
 * that waits for them, one event at a time, and the clock jumps ahead only when none is due. A
 * timeout thus expires only if the network keeps the response back.
 */
#include "tests/lib/testbed/testbed_impl.h"

#include <assert.h>
#include <errno.h>
#include <semaphore.h>
#include <stdlib.h>

#include "common/base/minmax.h"
#include "common/transport/transport_http.h"
#include "tests/lib/rng.h"

#define US_PER_S UINT64_C(1000000)
#define BOOTED_US (1000 * US_PER_S)
#define WAIT_MAX_US (600 * US_PER_S) /* the probers' timers would keep a hung wait going */

static pthread_mutex_t event_lock = PTHREAD_MUTEX_INITIALIZER; /* guards the loops */
static _Thread_local unsigned lock_depth;
static struct stepped_loop *loops[TESTBED_CLIENTS_MAX];
static unsigned n_loops;

static pthread_mutex_t jobs_lock = PTHREAD_MUTEX_INITIALIZER; /* innermost */
static struct list jobs = {&jobs, &jobs};

static struct clock machine_clock;
static _Atomic uint64_t now_us, n_draws;
static uint64_t wall_offset_us;

/* --- time and chance -------------------------------------------------------------------------- */

/* As with a real clock, a later reading is higher. */
static uint64_t stepped_mono_us(struct clock *c)
{
    (void)c;
    return ++now_us;
}

static uint64_t stepped_wall_us(struct clock *c)
{
    return stepped_mono_us(c) + wall_offset_us;
}

void loops_begin(void)
{
    struct clock *c = clock_real();

    machine_clock = *c;
    now_us = BOOTED_US;
    n_draws = 0;
    /* Reservations end with the second, so each run begins at the start of one. */
    wall_offset_us = c->wall_us(c) / US_PER_S * US_PER_S - BOOTED_US;
    *c = (struct clock){stepped_mono_us, stepped_wall_us};
}

void loops_end(void)
{
    assert(n_loops == 0 && list_empty(&jobs));
    *clock_real() = machine_clock;
}

/* The clients' pauses are random, and must be the same in each run. */
ssize_t __wrap_getrandom(void *out, size_t len, unsigned flags);
ssize_t __wrap_getrandom(void *out, size_t len, unsigned flags)
{
    (void)flags;
    for (size_t i = 0; i < len; i++)
        ((uint8_t *)out)[i] = (uint8_t)rng_mix(++n_draws);
    return (ssize_t)len;
}

/* --- running ---------------------------------------------------------------------------------- */

void loops_lock(void)
{
    if (lock_depth++ == 0)
        pthread_mutex_lock(&event_lock);
}

void loops_unlock(void)
{
    if (--lock_depth == 0)
        pthread_mutex_unlock(&event_lock);
}

bool loops_are_locked(void)
{
    return lock_depth > 0;
}

void loops_call_out(testbed_hook_fn *fn, void *arg)
{
    assert(lock_depth == 1);
    loops_unlock();
    fn(arg);
    loops_lock();
}

void loops_post(struct loop_job *job)
{
    pthread_mutex_lock(&jobs_lock);
    list_insert(&jobs, &job->link);
    pthread_mutex_unlock(&jobs_lock);
}

static bool run_job_locked(void)
{
    struct loop_job *job = NULL;

    pthread_mutex_lock(&jobs_lock);
    if (!list_empty(&jobs)) {
        job = container_of(jobs.next, struct loop_job, link);
        list_remove(&job->link);
    }
    pthread_mutex_unlock(&jobs_lock);
    if (job != NULL)
        job->fn(job);
    return job != NULL;
}

/* Runs a job, or else the first timer. False: nothing is due by that time. */
static bool run_event_locked(uint64_t until_us)
{
    struct stepped_loop *owner = NULL;
    struct timer *first = NULL;

    if (run_job_locked())
        return true;
    for (unsigned i = 0; i < n_loops; i++) {
        struct timer *t = loops[i]->is_stopped ? NULL : timer_heap_first(&loops[i]->timers);

        if (t != NULL && (first == NULL || t->due_us < first->due_us)) {
            first = t;
            owner = loops[i];
        }
    }
    if (first == NULL || first->due_us > until_us)
        return false;
    if (first->due_us > now_us)
        now_us += first->due_us - min_u64(now_us, first->due_us); /* other threads add to it too */
    timer_heap_clear(&owner->timers, first);
    first->fire(first);
    return true;
}

void loops_run_until(bool (*is_done)(void *arg), void *arg)
{
    uint64_t until_us = now_us + WAIT_MAX_US;

    assert(lock_depth == 0);
    loops_lock();
    while (!is_done(arg))
        if (!run_event_locked(until_us))
            testbed_check(-ETIMEDOUT, "waiting for the clients", NULL);
    loops_unlock();
}

void loops_run_for(uint64_t us)
{
    uint64_t until_us = now_us + us;

    assert(lock_depth == 0);
    loops_lock();
    while (run_event_locked(until_us))
        continue;
    now_us += until_us - min_u64(now_us, until_us);
    loops_unlock();
}

bool loops_are_stopped(void *unused)
{
    (void)unused;
    for (unsigned i = 0; i < n_loops; i++)
        if (!loops[i]->is_stopped)
            return false;
    return true;
}

static bool takes_semaphore(void *sem)
{
    return sem_trywait(sem) == 0;
}

/* This is where a blocking call of cluster.h waits for its I/O thread. */
int __wrap_sem_wait(sem_t *sem);
int __wrap_sem_wait(sem_t *sem)
{
    loops_run_until(takes_semaphore, sem);
    return 0;
}

/* --- transport_http.h ------------------------------------------------------------------------- */

static struct stepped_loop *loop_of(struct transport *t)
{
    return container_of(t, struct stepped_loop, transport);
}

static void timer_set(struct transport *t, struct timer *timer, uint64_t due_us)
{
    testbed_check(timer_heap_set(&loop_of(t)->timers, timer, due_us), "setting a timer", NULL);
}

static void timer_clear(struct transport *t, struct timer *timer)
{
    timer_heap_clear(&loop_of(t)->timers, timer);
}

int __wrap_transport_http_new(const struct config *cfg, struct clock *clock,
                              struct workers *workers, struct transport **out);
int __wrap_transport_http_new(const struct config *cfg, struct clock *clock,
                              struct workers *workers, struct transport **out)
{
    static const struct transport_ops ops = {
        .send = net_send, .timer_set = timer_set, .timer_clear = timer_clear};
    struct stepped_loop *loop = malloc(sizeof(*loop));

    (void)cfg, (void)workers;
    assert(loop != NULL && n_loops < TESTBED_CLIENTS_MAX);
    *loop = (struct stepped_loop){.transport = {&ops, clock}, .is_other = n_loops == 0};
    loops[n_loops++] = loop;
    *out = &loop->transport;
    return 0;
}

void __wrap_transport_http_free(struct transport *t);
void __wrap_transport_http_free(struct transport *t)
{
    struct stepped_loop *loop = loop_of(t);
    unsigned i = 0;

    loops_lock();
    while (run_job_locked() || net_cancel_one(loop))
        continue;
    while (loops[i] != loop)
        i++;
    loops[i] = loops[--n_loops];
    loops_unlock();
    timer_heap_fini(&loop->timers);
    free(loop);
}

void __wrap_transport_http_follow(struct transport *t, const struct membership *membership);
void __wrap_transport_http_follow(struct transport *t, const struct membership *membership)
{
    (void)t, (void)membership;
}

void __wrap_transport_http_secure(struct transport *t, const struct credentials *credentials);
void __wrap_transport_http_secure(struct transport *t, const struct credentials *credentials)
{
    (void)t, (void)credentials;
}

void __wrap_transport_http_run(struct transport *t);
void __wrap_transport_http_run(struct transport *t)
{
    (void)t;
}

void __wrap_transport_http_stop(struct transport *t);
void __wrap_transport_http_stop(struct transport *t)
{
    loop_of(t)->is_stopped = true;
}

void __wrap_transport_http_post(struct transport *t, struct loop_job *job);
void __wrap_transport_http_post(struct transport *t, struct loop_job *job)
{
    (void)t;
    loops_post(job);
}

void __wrap_transport_http_post_quietly(struct transport *t, struct loop_job *job);
void __wrap_transport_http_post_quietly(struct transport *t, struct loop_job *job)
{
    (void)t;
    loops_post(job);
}
