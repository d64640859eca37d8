/*
 * vt.h - processes and threads in virtual time, on one real thread.
 *
 * The linker replaces libc's threads, locks, clocks, sleeps, signals and randomness (threads.c,
 * system.c), so the product's code runs unchanged. Each thread is a coroutine. The seed picks which
 * one runs next, and time jumps to the next timer when all of them wait. A seed thus repeats a run
 * exactly, however busy the machine is.
 *
 * Threads switch only in those functions and in vt_wait(), so this finds no data races. All
 * processes share one address space, and with it the product's few global variables.
 */
#ifndef KVFS_TESTS_WHOLE_SCHED_VT_H
#define KVFS_TESTS_WHOLE_SCHED_VT_H

#include <signal.h>

#include "common/base/buf.h"
#include "common/base/list.h"
#include "tests/lib/rng.h"

#define VT_NEVER UINT64_MAX
#define VT_MS UINT64_C(1000)
#define VT_S UINT64_C(1000000)
#define VT_EPOCH_US (1800000000 * VT_S) /* the true date at the start: Friday, 15 January 2027 */
#define VT_KILLED (-1)                  /* an exit code */
#define VT_MACHINES_MAX 96U

/* Threads that wait for something. {0} is empty. */
struct vt_queue {
    struct vt_thread *first;
};

/* The clocks that some processes share. Both offsets may be changed at any time. */
struct vt_machine {
    char name[16];
    unsigned number;
    int64_t uptime_offset_us; /* CLOCK_MONOTONIC minus vt_now() */
    int64_t wall_offset_us;   /* how far CLOCK_REALTIME is ahead of the true date */
};

enum vt_state { VT_RUNNING, VT_PAUSED, VT_ENDED };

/* Never freed. Only vt.c and its two companions change it, except for `user`. */
struct vt_process {
    struct vt_machine *machine;
    int pid;
    enum vt_state state;
    int exit_code;
    bool is_product; /* its threads can be preempted; a test's own switch only when they wait */
    void *user;
    sigset_t pending;
    struct vt_queue parked, signal_waiters, exit_waiters;
    struct list exit_hooks;
};

/* Called when the process ends, on the thread that ends it. It must not wait. */
struct vt_exit_hook {
    struct list link; /* list_remove() cancels it */
    void (*fn)(struct vt_exit_hook *hook);
};

struct vt_opts {
    uint64_t seed;
    unsigned
        preemptions;   /* per mille of the operations on locks, at which another thread may run */
    unsigned stalls;   /* per mille of those, at which the thread sleeps for up to 20 ms */
    uint64_t limit_us; /* a run that lasts longer fails; 0: no limit */
    void (*on_log)(struct span line);    /* gets what goes to stderr; NULL: it goes there */
    void (*on_failure)(const char *why); /* of vt_fail(), which aborts if this is NULL or returns */
};

typedef void vt_thread_fn(void *arg);

extern struct rng vt_rng; /* the only source of chance in a run */

/* Runs fn as the first thread, and returns when it does. Other threads are abandoned. Once only. */
void vt_run(const struct vt_opts *opts, vt_thread_fn *fn, void *arg);
/* After vt_run(): continues the run and its other threads, with fn as the first thread. */
void vt_run_more(vt_thread_fn *fn, void *arg);
[[noreturn]] void vt_fail(const char *fmt, ...) __attribute__((format(printf, 1, 2)));

/* --- processes --- */

struct vt_machine *vt_machine_new(const char *name); /* never freed */
struct vt_process *vt_process_new(struct vt_machine *machine, bool is_product);
struct vt_process *vt_process(void); /* of the calling thread */
void vt_on_exit(struct vt_process *p, struct vt_exit_hook *hook);
/* No thread of it runs again, and its memory leaks. Does not return to a thread of that process. */
void vt_end(struct vt_process *p, int exit_code);
bool vt_await_end(struct vt_process *p, uint64_t until_us); /* false: timed out */
void vt_pause(struct vt_process *p);                        /* like SIGSTOP */
void vt_resume(struct vt_process *p);
/* Makes the signal pending, for sigwait() and the like. No handler runs. */
void vt_signal(struct vt_process *p, int sig);

/* --- threads; times are in microseconds since the start of the run --- */

/* Start a detached thread, in this or another process. `name` is copied. */
void vt_spawn(const char *name, vt_thread_fn *fn, void *arg);
void vt_spawn_in(struct vt_process *p, const char *name, vt_thread_fn *fn, void *arg);
uint64_t vt_now(void);
void vt_sleep(uint64_t us);
/* Waits until the queue, which may be NULL, is woken. False: timed out. */
bool vt_wait(struct vt_queue *q, uint64_t until_us);
/* Waits like a system call without SA_RESTART. False: pthread_kill() has interrupted it. */
bool vt_wait_interruptibly(struct vt_queue *q);
void vt_wake(struct vt_queue *q);     /* all of its threads */
void vt_wake_one(struct vt_queue *q); /* a random one, if there is any */
/* Between these two, which nest, a free lock switches no threads. The caller must not wait. */
void vt_forbid_preemption(void);
void vt_allow_preemption(void);

/* --- the fingerprint of a run: equal only if all threads ran in the same order and time --- */

void vt_fingerprint_add(struct span bytes);
uint64_t vt_fingerprint(void);

#endif
