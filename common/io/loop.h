/*
 * loop.h - an event loop for one thread: descriptors (epoll), timers, and jobs that other threads
 * post. It knows nothing about its users.
 *
 * All functions but loop_post() and loop_stop() are for the loop's thread or, while the loop does
 * not run, for its owner.
 */
#ifndef KVFS_COMMON_IO_LOOP_H
#define KVFS_COMMON_IO_LOOP_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

#include "common/base/buf.h"
#include "common/base/clock.h"
#include "common/base/list.h"
#include "common/io/timer_heap.h"

/* A function to run on the loop's thread. The memory is the poster's until fn begins. */
struct loop_job {
    void (*fn)(struct loop_job *job);
    struct list link;
};

/* events: EPOLLIN, EPOLLOUT, EPOLLERR, EPOLLHUP */
typedef void loop_event_fn(void *arg, int fd, uint32_t events);

struct loop {
    struct clock *clock;
    loop_event_fn *on_event;
    void *arg;
    int epoll_fd, wake_fd;
    struct timer_heap timers;

    _Atomic bool stop;
    pthread_mutex_t lock;
    struct list jobs; /* under lock, as is sleeping */
    bool sleeping;    /* the loop may be inside epoll_wait(): a job must wake it */
};

/* clock and arg must outlive it. 0 or -errno. */
int loop_init(struct loop *l, struct clock *clock, loop_event_fn *on_event, void *arg);
void loop_fini(struct loop *l);

/* Runs until loop_stop(), and at last the jobs that were posted before that. */
void loop_run(struct loop *l);
/* Runs one turn instead, which waits for an event until this time at most. */
void loop_turn(struct loop *l, uint64_t until_us);
/*
 * Any thread, and signal handlers. Stops the loop for good: loop_run() returns soon, and any later
 * call returns at once.
 */
void loop_stop(struct loop *l);
/*
 * Any thread. Jobs run in the order posted. Costs one system call (a write to an eventfd), or none
 * while the loop is awake.
 */
void loop_post(struct loop *l, struct loop_job *job);
/* The same without waking the loop: the job runs in its next turn, whenever that is. */
void loop_post_quietly(struct loop *l, struct loop_job *job);
/*
 * Runs the jobs that are queued, as each turn of the loop does. For the owner, after the loop has
 * stopped.
 */
void loop_run_jobs(struct loop *l);

/*
 * Arms or moves a timer. In each turn of the loop the due timers fire, the earliest first; due_us 0
 * comes before all others.
 */
void loop_timer_set(struct loop *l, struct timer *t, uint64_t due_us);
void loop_timer_clear(struct loop *l, struct timer *t);

/*
 * Changes what epoll watches fd for, from one set of EPOLLIN and EPOLLOUT to another; 0: fd is not
 * in the epoll set. Reports no errors: every user of a descriptor has a timer, too.
 */
void loop_watch(struct loop *l, int fd, uint32_t watched, uint32_t wanted);

#endif
