/* thread.h - what the scheduler shares with the replacements of libc. Private to this folder. */
#ifndef KVFS_TESTS_WHOLE_SCHED_THREAD_H
#define KVFS_TESTS_WHOLE_SCHED_THREAD_H

#include "common/io/timer_heap.h"
#include "tests/whole/sched/fiber.h"
#include "tests/whole/sched/replaces.h"
#include "tests/whole/sched/vt.h"

#define THREAD_LOCALS_MAX 64U

enum wake_cause { WOKEN, TIMED_OUT, INTERRUPTED };

struct vt_thread {
    struct fiber fiber;
    struct vt_process *process;
    uint64_t id;
    char name[16];
    enum { THREAD_JOINABLE, THREAD_DETACHED, THREAD_ENDED } life;
    void *(*start)(void *arg); /* of pthread_create(); else NULL */
    vt_thread_fn *fn;
    void *arg, *result;
    struct vt_queue joiners;
    sigset_t pending;
    uint8_t locals[THREAD_LOCALS_MAX]; /* see vt.c */

    /* While it waits: */
    struct timer timer;
    struct vt_queue *queue;
    struct vt_thread *next; /* in that queue, or among the unused threads */
    bool is_interruptible;
    enum wake_cause cause;
};

struct vt_thread *thread_self(void);
/* Returns a thread that is ready to run. The caller sets `start` or `fn`, and `arg`. */
struct vt_thread *thread_new(struct vt_process *p);
void thread_free(struct vt_thread *t); /* one that has ended */
void thread_interrupt(struct vt_thread *t);
/* Lets another thread run now, if the seed says so. */
void thread_may_yield(void);
/* Returns vt_now() after advancing it by a microsecond, so that work takes time. */
uint64_t thread_tick(void);
/* Converts a deadline on the calling thread's CLOCK_MONOTONIC. */
uint64_t thread_deadline(const struct timespec *until);
/* False: nobody takes the line, so it goes to the real stderr. */
bool thread_log(struct span line);

#endif
