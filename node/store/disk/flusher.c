/* flusher.c - the task that removes the files of values, and syncs the log for everysec. */
#include "node/store/disk/flusher.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "common/base/bg_task.h"
#include "common/base/clock.h"

#define FLUSH_US 1000000u
#define WAIT_US 2000000u

struct flusher {
    struct rocks *rocks;
    struct value_dir *values;
    struct bg_task task;
    pthread_cond_t rests;
    pthread_mutex_t lock; /* guards the fields below */
    bool dirty;
    bool working;    /* syncs the log or removes a file: the lock is free meanwhile */
    bool failed;     /* the last sync */
    unsigned n_holds;
    bool hurried;    /* the disk is full: holds do not count for the files queued */
    uint64_t due_us; /* while dirty: when the log is to be synced */
    /* Ids (u64) of files to remove: now, and once the log is synced. */
    struct buf settled, unsettled;
};

/* Without memory a file stays until the next start sweeps it. */
static void add_ids(struct flusher *f, struct buf *to, struct span ids)
{
    buf_add_span(to, ids);
    if (to->err < 0)
        value_dir_request_sweep(f->values);
    to->err = 0;
}

static void set_dirty_locked(struct flusher *f)
{
    if (f->dirty)
        return;
    f->dirty = true;
    f->due_us = clock_awake_us() + FLUSH_US;
    bg_task_wake(&f->task);
}

/*
 * Syncs the log, which settles what is to be removed. On a full disk that may fail for a while, and
 * is tried again. Releases the lock meanwhile.
 */
static int sync_locked(struct flusher *f)
{
    struct buf ids = f->unsettled;
    int err;

    f->unsettled = (struct buf){0};
    f->dirty = false;
    pthread_mutex_unlock(&f->lock);
    err = rocks_sync(f->rocks);
    pthread_mutex_lock(&f->lock);
    f->failed = err < 0;
    if (err < 0)
        set_dirty_locked(f);
    add_ids(f, err < 0 ? &f->unsettled : &f->settled, buf_span(&ids));
    buf_fini(&ids);
    return err;
}

/* Removes one file. Releases the lock meanwhile. */
static void remove_locked(struct flusher *f)
{
    struct cursor last;
    uint64_t id;

    f->settled.len -= sizeof(id);
    last = cursor_of(span_of(f->settled.data + f->settled.len, sizeof(id)));
    id = cursor_u64(&last);
    pthread_mutex_unlock(&f->lock);
    value_dir_remove(f->values, id);
    pthread_mutex_lock(&f->lock);
}

/* The sync comes first: many files to remove must not delay it. */
static int flush(void *arg, struct bg_step *step)
{
    struct flusher *f = arg;
    uint64_t now = clock_awake_us();
    int result = BG_WORKING;

    pthread_mutex_lock(&f->lock);
    f->working = true;
    if (f->dirty && now >= f->due_us) {
        result = sync_locked(f);
        step->n_done += result == 0;
    } else if (f->settled.len > 0 && (f->n_holds == 0 || f->hurried)) {
        remove_locked(f);
        step->n_done++;
    } else {
        f->working = false;
        f->hurried &= f->unsettled.len > 0;
        pthread_cond_broadcast(&f->rests);
        step->pause_us = f->dirty ? f->due_us - now : BG_UNTIL_WOKEN;
        result = f->failed ? BG_UNCHANGED : BG_IDLE;
    }
    pthread_mutex_unlock(&f->lock);
    return result;
}

static const struct bg_type flushing = {"flush", "syncs and removals", .step = flush};

int flusher_start(struct rocks *rocks, struct value_dir *values, struct flusher **out)
{
    struct flusher *f = calloc(1, sizeof(*f));
    int err;

    if (f == NULL)
        return -ENOMEM;
    f->rocks = rocks;
    f->values = values;
    pthread_mutex_init(&f->lock, NULL);
    pthread_cond_init(&f->rests, NULL);
    err = bg_task_start(&f->task, &flushing, f);
    if (err < 0)
        flusher_stop(f);
    else
        *out = f;
    return err;
}

void flusher_stop(struct flusher *f)
{
    if (f == NULL)
        return;
    bg_task_stop(&f->task);
    f->hurried = true;
    while (f->settled.len > 0)
        (void)flush(f, &(struct bg_step){0});
    if (f->unsettled.len > 0)
        value_dir_request_sweep(f->values);
    buf_fini(&f->settled);
    buf_fini(&f->unsettled);
    pthread_cond_destroy(&f->rests);
    pthread_mutex_destroy(&f->lock);
    free(f);
}

void flusher_wrote(struct flusher *f)
{
    pthread_mutex_lock(&f->lock);
    set_dirty_locked(f);
    pthread_mutex_unlock(&f->lock);
}

void flusher_remove(struct flusher *f, uint64_t id, bool settled)
{
    struct buf bytes = {0};

    buf_u64(&bytes, id);
    pthread_mutex_lock(&f->lock);
    add_ids(f, settled ? &f->settled : &f->unsettled, buf_span(&bytes));
    if (settled)
        bg_task_wake(&f->task);
    else
        set_dirty_locked(f);
    pthread_mutex_unlock(&f->lock);
    buf_fini(&bytes);
}

void flusher_hold(struct flusher *f)
{
    pthread_mutex_lock(&f->lock);
    f->n_holds++;
    pthread_mutex_unlock(&f->lock);
}

void flusher_release(struct flusher *f)
{
    pthread_mutex_lock(&f->lock);
    f->n_holds--;
    bg_task_wake(&f->task);
    pthread_mutex_unlock(&f->lock);
}

void flusher_wait(struct flusher *f)
{
    struct timespec end = clock_after_us(WAIT_US);

    pthread_mutex_lock(&f->lock);
    f->hurried = true;
    bg_task_wake(&f->task);
    while ((f->working || f->settled.len > 0 || (f->unsettled.len > 0 && !f->failed)) &&
           pthread_cond_clockwait(&f->rests, &f->lock, CLOCK_MONOTONIC, &end) != ETIMEDOUT)
        ;
    pthread_mutex_unlock(&f->lock);
}
