/* vt.c - the scheduler. */
#include "tests/whole/sched/thread.h"

#include <assert.h>
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/minmax.h"

#define READY_MAX 16384U
#define STALL_MAX_US (20 * VT_MS)
#define UPTIME_MAX_US (100000 * VT_S)

/*
 * A file that keeps a thread-local variable across waits is compiled to put it in this section
 * (see meson.build). Each switch saves and restores the section.
 */
extern uint8_t __start_vt_locals[] __attribute__((weak));
extern uint8_t __stop_vt_locals[] __attribute__((weak));

struct rng vt_rng;

static struct {
    struct vt_opts opts;
    struct fiber outside; /* of vt_run() */
    struct vt_thread *self, *first, *unused;
    struct vt_thread *ready[READY_MAX];
    unsigned n_ready;
    struct timer_heap timers;
    uint64_t now_us, fingerprint, n_threads;
    unsigned n_machines;
    int n_processes;
} vt;

void vt_fail(const char *fmt, ...)
{
    char why[1024];
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(why, sizeof(why), fmt, ap);
    va_end(ap);
    if (vt.opts.on_failure != NULL)
        vt.opts.on_failure(why);
    (void)fprintf(stderr, "%s\n", why);
    abort();
}

static void add_to_fingerprint(uint64_t word)
{
    vt.fingerprint = rng_mix(vt.fingerprint + word + 1);
}

void vt_fingerprint_add(struct span bytes)
{
    add_to_fingerprint(hash_xxh3(bytes));
}

uint64_t vt_fingerprint(void)
{
    return vt.fingerprint;
}

bool thread_log(struct span line)
{
    if (vt.opts.on_log != NULL)
        vt.opts.on_log(line);
    return vt.opts.on_log != NULL;
}

/* --- queues --- */

static void enqueue(struct vt_queue *q, struct vt_thread *t)
{
    t->queue = q;
    t->next = q->first;
    q->first = t;
}

static void dequeue(struct vt_thread *t)
{
    struct vt_thread **at = &t->queue->first;

    while (*at != t)
        at = &(*at)->next;
    *at = t->next;
    t->queue = NULL;
}

static void make_ready(struct vt_thread *t)
{
    assert(vt.n_ready < READY_MAX);
    vt.ready[vt.n_ready++] = t;
}

static void end_wait(struct vt_thread *t, enum wake_cause cause)
{
    if (t->queue != NULL)
        dequeue(t);
    timer_heap_clear(&vt.timers, &t->timer);
    t->is_interruptible = false;
    t->cause = cause;
    make_ready(t);
}

void vt_wake(struct vt_queue *q)
{
    while (q->first != NULL)
        end_wait(q->first, WOKEN);
}

void vt_wake_one(struct vt_queue *q)
{
    struct vt_thread *chosen = q->first;
    uint64_t n = 1;

    if (chosen == NULL)
        return;
    for (struct vt_thread *t = chosen->next; t != NULL; t = t->next)
        if (rng_below(&vt_rng, ++n) == 0)
            chosen = t;
    end_wait(chosen, WOKEN);
}

void thread_interrupt(struct vt_thread *t)
{
    if (t->is_interruptible)
        end_wait(t, INTERRUPTED);
}

/* --- switching --- */

/* Ends the waits that are due. If no thread is ready, time first jumps to the next of them. */
static void fire_timers(void)
{
    struct timer *first;

    while ((first = timer_heap_first(&vt.timers)) != NULL &&
           (first->due_us <= vt.now_us || vt.n_ready == 0)) {
        vt.now_us = max_u64(vt.now_us, first->due_us);
        end_wait(container_of(first, struct vt_thread, timer), TIMED_OUT);
    }
}

static struct vt_thread *pick(void)
{
    for (;;) {
        struct vt_thread *t;
        unsigned i;

        fire_timers();
        if (vt.n_ready == 0)
            vt_fail("deadlock: all threads wait for ever");
        if (vt.opts.limit_us != 0 && vt.now_us > vt.opts.limit_us)
            vt_fail("the run does not end");
        i = vt.n_ready > 1 ? (unsigned)rng_below(&vt_rng, vt.n_ready) : 0;
        t = vt.ready[i];
        vt.ready[i] = vt.ready[--vt.n_ready];
        if (t->process->state == VT_RUNNING)
            return t;
        if (t->process->state == VT_PAUSED)
            enqueue(&t->process->parked, t);
    }
}

static size_t locals_len(void)
{
    return (uintptr_t)__stop_vt_locals - (uintptr_t)__start_vt_locals;
}

/* Returns once the calling thread has been made ready, and is picked. */
static void schedule(void)
{
    struct vt_thread *from = vt.self, *to = pick();
    int saved_errno = errno;

    add_to_fingerprint(to->id << 40 ^ vt.now_us);
    if (to == from)
        return;
    if (__start_vt_locals != NULL) {
        memcpy(from->locals, __start_vt_locals, locals_len());
        memcpy(__start_vt_locals, to->locals, locals_len());
    }
    vt.self = to;
    fiber_switch(&from->fiber, &to->fiber);
    errno = saved_errno;
}

bool vt_wait(struct vt_queue *q, uint64_t until_us)
{
    struct vt_thread *t = vt.self;

    if (q != NULL)
        enqueue(q, t);
    if (until_us != VT_NEVER && timer_heap_set(&vt.timers, &t->timer, until_us) < 0)
        abort();
    schedule();
    return t->cause != TIMED_OUT;
}

bool vt_wait_interruptibly(struct vt_queue *q)
{
    vt.self->is_interruptible = true;
    (void)vt_wait(q, VT_NEVER);
    return vt.self->cause != INTERRUPTED;
}

void vt_sleep(uint64_t us)
{
    (void)vt_wait(NULL, vt.now_us + us);
}

static unsigned n_preemption_bans;

void vt_forbid_preemption(void)
{
    n_preemption_bans++;
}

void vt_allow_preemption(void)
{
    n_preemption_bans--;
}

void thread_may_yield(void)
{
    if (n_preemption_bans > 0 || !vt.self->process->is_product ||
        !rng_chance(&vt_rng, vt.opts.preemptions))
        return;
    if (rng_chance(&vt_rng, vt.opts.stalls)) {
        vt_sleep(rng_below(&vt_rng, STALL_MAX_US));
    } else {
        make_ready(vt.self);
        schedule();
    }
}

/* --- time --- */

uint64_t vt_now(void)
{
    return vt.now_us;
}

uint64_t thread_tick(void)
{
    return ++vt.now_us;
}

uint64_t thread_deadline(const struct timespec *until)
{
    int64_t uptime_us = until->tv_sec * (int64_t)VT_S + (until->tv_nsec + 999) / 1000;
    int64_t us = uptime_us - vt_process()->machine->uptime_offset_us;

    return us > 0 ? (uint64_t)us : 0;
}

/* --- threads --- */

struct vt_thread *thread_self(void)
{
    return vt.self;
}

void thread_free(struct vt_thread *t)
{
    t->next = vt.unused;
    vt.unused = t;
}

/* A fiber runs one thread after another, since a new stack costs system calls and page faults. */
static void run_threads(void)
{
    for (struct vt_thread *t = vt.self;; schedule()) {
        if (t->start != NULL)
            t->result = t->start(t->arg);
        else
            t->fn(t->arg);
        while (t == vt.first) {
            fiber_switch(&t->fiber, &vt.outside);
            t->fn(t->arg); /* of vt_run_more() */
        }
        if (t->life == THREAD_DETACHED)
            thread_free(t);
        t->life = THREAD_ENDED;
        vt_wake(&t->joiners);
    }
}

struct vt_thread *thread_new(struct vt_process *p)
{
    struct vt_thread *t = vt.unused;

    if (t != NULL) {
        vt.unused = t->next;
    } else {
        t = calloc(1, sizeof(*t));
        assert(t != NULL);
        fiber_init(&t->fiber, run_threads);
    }
    t->process = p;
    t->id = ++vt.n_threads;
    t->name[0] = '\0';
    t->life = THREAD_JOINABLE;
    t->start = NULL;
    sigemptyset(&t->pending);
    memset(t->locals, 0, sizeof(t->locals));
    make_ready(t);
    return t;
}

void vt_spawn_in(struct vt_process *p, const char *name, vt_thread_fn *fn, void *arg)
{
    struct vt_thread *t = thread_new(p);

    *stpncpy(t->name, name, sizeof(t->name) - 1) = '\0';
    t->life = THREAD_DETACHED;
    t->fn = fn;
    t->arg = arg;
}

void vt_spawn(const char *name, vt_thread_fn *fn, void *arg)
{
    vt_spawn_in(vt_process(), name, fn, arg);
}

/* --- processes --- */

struct vt_machine *vt_machine_new(const char *name)
{
    struct vt_machine *m = calloc(1, sizeof(*m));

    assert(m != NULL && vt.n_machines < VT_MACHINES_MAX);
    (void)snprintf(m->name, sizeof(m->name), "%s", name);
    m->number = vt.n_machines++;
    m->uptime_offset_us = (int64_t)rng_between(&vt_rng, 10 * VT_S, UPTIME_MAX_US);
    return m;
}

struct vt_process *vt_process_new(struct vt_machine *machine, bool is_product)
{
    struct vt_process *p = malloc(sizeof(*p));

    assert(p != NULL);
    *p = (struct vt_process){
        .machine = machine, .pid = 100 + vt.n_processes++, .is_product = is_product};
    sigemptyset(&p->pending);
    list_init(&p->exit_hooks);
    return p;
}

struct vt_process *vt_process(void)
{
    return vt.self->process;
}

void vt_on_exit(struct vt_process *p, struct vt_exit_hook *hook)
{
    assert(p->state != VT_ENDED);
    list_insert(&p->exit_hooks, &hook->link);
}

void vt_end(struct vt_process *p, int exit_code)
{
    if (p->state == VT_ENDED)
        return;
    p->state = VT_ENDED;
    p->exit_code = exit_code;
    while (!list_empty(&p->exit_hooks)) {
        struct vt_exit_hook *hook = container_of(p->exit_hooks.next, struct vt_exit_hook, link);

        list_remove(&hook->link);
        hook->fn(hook);
    }
    vt_wake(&p->exit_waiters);
    if (p == vt_process())
        schedule();
}

bool vt_await_end(struct vt_process *p, uint64_t until_us)
{
    while (p->state != VT_ENDED && vt_wait(&p->exit_waiters, until_us))
        continue;
    return p->state == VT_ENDED;
}

void vt_pause(struct vt_process *p)
{
    if (p->state == VT_RUNNING)
        p->state = VT_PAUSED;
}

void vt_resume(struct vt_process *p)
{
    if (p->state != VT_PAUSED)
        return;
    p->state = VT_RUNNING;
    while (p->parked.first != NULL) { /* each keeps the cause that ended its wait */
        struct vt_thread *t = p->parked.first;

        dequeue(t);
        make_ready(t);
    }
}

void vt_signal(struct vt_process *p, int sig)
{
    sigaddset(&p->pending, sig);
    vt_wake(&p->signal_waiters);
}

void vt_run(const struct vt_opts *opts, vt_thread_fn *fn, void *arg)
{
    assert(vt.first == NULL && locals_len() <= THREAD_LOCALS_MAX);
    vt.opts = *opts;
    vt_rng.state = rng_mix(opts->seed);
    vt_spawn_in(vt_process_new(vt_machine_new("test"), false), "main", fn, arg);
    vt.self = vt.first = pick();
    fiber_switch(&vt.outside, &vt.first->fiber);
}

void vt_run_more(vt_thread_fn *fn, void *arg)
{
    assert(vt.first != NULL);
    vt.first->fn = fn;
    vt.first->arg = arg;
    fiber_switch(&vt.outside, &vt.first->fiber);
}
