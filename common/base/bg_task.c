/* bg_task.c - the loop of a background task, and the list of those that run. */
#include "common/base/bg_task.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/minmax.h"
#include "common/base/thread.h"

#define SLOW_STOP_US 2000000U
#define FAILURE_GRACE_US 10000000U
#define OUTAGE_GRACE_US 120000000U /* no quorum or no space, which are reported by other means */

/* Guards the list and all tasks. It is innermost, and never held during a step. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct list running = {&running, &running};

/* A wake-up or a stop is a flag, so one that comes during a step is not lost. */
static void pause_locked(struct bg_task *t, uint64_t us)
{
    struct timespec until = clock_after_us(us == BG_UNTIL_WOKEN ? 0 : us);
    int err = 0;

    while (us > 0 && !t->stop && !t->woken && err == 0)
        err = us == BG_UNTIL_WOKEN
                  ? pthread_cond_wait(&t->changed, &lock)
                  : pthread_cond_clockwait(&t->changed, &lock, CLOCK_MONOTONIC, &until);
    t->woken = false;
}

static uint64_t unfinished_us_locked(const struct bg_task *t, uint64_t now_us)
{
    return t->status.unfinished_us + (t->counted_us != 0 ? now_us - t->counted_us : 0);
}

/* The result of a step decides whether the step counts, with the pauses before and after it. */
static void count_locked(struct bg_task *t, const struct bg_step *step, int result)
{
    bool counts = result != BG_IDLE && result != -EHOSTDOWN;
    uint64_t now_us = clock_awake_us();

    if (step->has_finished && result >= 0)
        t->status.unfinished_us = 0;
    else if (counts)
        t->status.unfinished_us = unfinished_us_locked(t, now_us);
    t->counted_us = counts ? now_us : 0;
}

static void record_locked(struct bg_task *t, const struct bg_step *step, int result)
{
    bool is_outage = result == -EHOSTDOWN || result == -ENOSPC;
    uint64_t grace_us = is_outage ? OUTAGE_GRACE_US : FAILURE_GRACE_US;
    uint64_t now_us = clock_awake_us();
    struct bg_status *s = &t->status;

    s->n_done = step->n_done;
    s->pause_us = step->pause_us;
    if (result == BG_UNCHANGED || result == -EINTR)
        return;
    if (s->state != BG_FAILING)
        t->failing_since_us = now_us;
    s->keeps_failing = result < 0 && now_us - t->failing_since_us >= grace_us;
    s->state = result < 0 ? BG_FAILING : (enum bg_state)result;
    if (result >= 0)
        return;
    s->err = err_set(&s->why, result, "%s", step->why.msg[0] ? step->why.msg : strerror(-result));
    s->failed_us = clock_real()->wall_us(clock_real());
}

static void *run(void *arg)
{
    struct bg_task *t = arg;
    const struct bg_type *type = t->status.type;
    struct bg_step step = {.stop = &t->stop, .pause_us = type->delay_us};
    uint64_t backoff_us = 0; /* the least pause after the next failure */

    pthread_mutex_lock(&lock);
    for (pause_locked(t, step.pause_us); !t->stop; pause_locked(t, step.pause_us)) {
        int result;

        t->begun_us = clock_awake_us();
        if (t->counted_us == 0) /* this step may never end */
            t->counted_us = t->begun_us;
        pthread_mutex_unlock(&lock);
        step.pause_us = 0;
        step.has_finished = false;
        step.why.msg[0] = '\0';
        result = type->step(t->arg, &step);
        if (result < 0) {
            step.pause_us = max_u64(step.pause_us, backoff_us);
            backoff_us = 2 * min_u64(step.pause_us, type->backoff_max_us / 2);
        } else if (result != BG_UNCHANGED) {
            backoff_us = 0;
        }
        pthread_mutex_lock(&lock);
        t->begun_us = 0;
        count_locked(t, &step, result);
        record_locked(t, &step, result);
    }
    t->status.unfinished_us = unfinished_us_locked(t, clock_awake_us());
    t->counted_us = 0;
    t->thread_state = BG_THREAD_ENDED;
    pthread_cond_broadcast(&t->changed);
    pthread_mutex_unlock(&lock);
    return NULL;
}

void bg_task_watch(struct bg_task *t, uint64_t limit_us, uint64_t unfinished_us)
{
    t->status.limit_us = limit_us;
    t->status.unfinished_us = unfinished_us;
}

uint64_t bg_task_unfinished_us(const struct bg_task *t)
{
    uint64_t us;

    pthread_mutex_lock(&lock);
    us = unfinished_us_locked(t, clock_awake_us());
    pthread_mutex_unlock(&lock);
    return us;
}

int bg_task_start(struct bg_task *t, const struct bg_type *type, void *arg)
{
    char name[16];
    int err;

    t->arg = arg;
    pthread_cond_init(&t->changed, NULL);
    pthread_mutex_lock(&lock);
    t->status = (struct bg_status){
        .type = type, .unfinished_us = t->status.unfinished_us, .limit_us = t->status.limit_us};
    err = thread_start_masked(&t->thread, run, t);
    if (err == 0) {
        t->thread_state = BG_THREAD_RUNS;
        list_insert(&running, &t->link);
    }
    pthread_mutex_unlock(&lock);
    if (err < 0) {
        pthread_cond_destroy(&t->changed);
        return err;
    }
    (void)snprintf(name, sizeof(name), "kv-%s", type->name);
    (void)pthread_setname_np(t->thread, name);
    return 0;
}

void bg_task_wake(struct bg_task *t)
{
    pthread_mutex_lock(&lock);
    t->woken = true;
    if (t->thread_state == BG_THREAD_RUNS)
        pthread_cond_broadcast(&t->changed);
    pthread_mutex_unlock(&lock);
}

void bg_task_cancel(struct bg_task *t)
{
    t->stop = true;
    bg_task_wake(t);
}

void bg_task_stop(struct bg_task *t)
{
    struct timespec until = clock_after_us(SLOW_STOP_US);
    bool started, slow = false;

    bg_task_cancel(t);
    pthread_mutex_lock(&lock);
    while (t->thread_state == BG_THREAD_RUNS && !slow)
        slow = pthread_cond_clockwait(&t->changed, &lock, CLOCK_MONOTONIC, &until) != 0;
    started = t->thread_state != BG_NO_THREAD;
    pthread_mutex_unlock(&lock);
    if (!started)
        return;
    if (slow)
        log_event(EVENT_STOP_WAITS, "task=%s", t->status.type->name);
    pthread_join(t->thread, NULL);
    pthread_mutex_lock(&lock);
    t->thread_state = BG_NO_THREAD;
    list_remove(&t->link);
    pthread_mutex_unlock(&lock);
    pthread_cond_destroy(&t->changed);
}

void bg_tasks_visit(void (*fn)(void *arg, const struct bg_status *status), void *arg)
{
    pthread_mutex_lock(&lock);
    for (struct list *at = running.next; at != &running; at = at->next) {
        const struct bg_task *t = container_of(at, struct bg_task, link);
        struct bg_status status = t->status;

        status.unfinished_us = unfinished_us_locked(t, clock_awake_us());
        if (t->begun_us != 0)
            status.step_us = clock_awake_us() - t->begun_us;
        if (t->begun_us != 0 && status.state == BG_IDLE)
            status.state = BG_WORKING;
        fn(arg, &status);
    }
    pthread_mutex_unlock(&lock);
}

const char *bg_state_name(enum bg_state state)
{
    return state == BG_FAILING ? "failing" : state == BG_WORKING ? "working" : "idle";
}
