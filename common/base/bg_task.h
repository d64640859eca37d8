/*
 * bg_task.h - a background task: a thread that calls a blocking step at the pace that the step asks
 * for, backs off while it fails, and keeps its state for /status. Each task has its own thread, so
 * a long step delays no other.
 */
#ifndef KVFS_COMMON_BASE_BG_TASK_H
#define KVFS_COMMON_BASE_BG_TASK_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

#include "common/base/err.h"
#include "common/base/list.h"

#define BG_UNTIL_WOKEN UINT64_MAX /* as a pause */

/* What a step returns, unless it has failed with -errno. */
enum bg_state {
    BG_IDLE,
    BG_WORKING, /* it has more to do */
    BG_FAILING,
    BG_UNCHANGED, /* only from a step: it has tried nothing, so the task's state stays */
};

struct bg_step {
    const _Atomic bool *stop; /* a long step polls it, and may return -EINTR, which is no failure */
    uint64_t n_done;          /* the task's progress in its unit; kept from step to step */
    uint64_t pause_us;        /* until the next step; 0 unless set */
    struct err why;           /* of a failure; strerror() unless set */
    bool has_finished;        /* set by a step that has ended a pass, or has caught up */
};

struct bg_type {
    const char *name; /* the thread is "kv-NAME", so 12 bytes at most */
    const char *unit; /* of n_done */
    int (*step)(void *arg, struct bg_step *step);
    uint64_t delay_us;       /* before the first step */
    uint64_t backoff_max_us; /* each further failure in a row doubles the pause up to this */
};

struct bg_status {
    const struct bg_type *type;
    enum bg_state state;
    uint64_t n_done;
    uint64_t step_us;  /* how long the step under way has taken; 0: there is none */
    uint64_t pause_us; /* after the last step, with the back-off */
    int err;           /* the last failure, even if later steps have succeeded; 0: none */
    struct err why;
    uint64_t failed_us; /* when, by the wall clock */
    bool keeps_failing; /* its steps have failed without a break for long enough to be a problem */
    /*
     * The running time since a step last set has_finished, except while the task was idle or lacked
     * a quorum. Neither the date nor a suspend affects it.
     */
    uint64_t unfinished_us;
    uint64_t limit_us; /* the task is overdue beyond this; 0: it is not watched */
};

/* {0} is a task that has not started. The fields are private. */
struct bg_task {
    void *arg;
    pthread_t thread;
    pthread_cond_t changed;
    struct list link;
    enum { BG_NO_THREAD, BG_THREAD_RUNS, BG_THREAD_ENDED } thread_state;
    _Atomic bool stop;
    bool woken;
    uint64_t begun_us; /* of the step under way; 0: there is none */
    uint64_t failing_since_us;
    uint64_t counted_us; /* status.unfinished_us is as of then, and grows; 0: it stands still */
    struct bg_status status;
};

/* Before the start: sets the task's limit, and the time that earlier processes have counted. */
void bg_task_watch(struct bg_task *t, uint64_t limit_us, uint64_t unfinished_us);
uint64_t bg_task_unfinished_us(const struct bg_task *t); /* any thread, also after the stop */

/* Starts the thread, which takes no signals. Borrows type until bg_task_stop(). 0 or -errno. */
int bg_task_start(struct bg_task *t, const struct bg_type *type, void *arg);
/*
 * Ends the pause, or the next one if a step is under way. Any thread, under any lock, also before
 * the start and after the stop.
 */
void bg_task_wake(struct bg_task *t);
/* Lets no further step begin, and returns at once. */
void bg_task_cancel(struct bg_task *t);
/* Cancels a task, if it runs, and waits for the step under way. Logs a wait that is long. */
void bg_task_stop(struct bg_task *t);

/* Calls fn for each running task of the process, oldest first. fn must not block or call these. */
void bg_tasks_visit(void (*fn)(void *arg, const struct bg_status *status), void *arg);
const char *bg_state_name(enum bg_state state);

#endif
