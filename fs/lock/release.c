/*
 * release.c - gives up locks, after storing what was written under them.
 *
 * Guarded data must never be stored once its lock is free. So if it cannot be stored now, either
 * the mount retains the lock until it can (retain.c), or the data is discarded. Only an explicit
 * unlock discards, since it reports the error, and only data that certainly belongs to that lock.
 */
#include "fs/lock/internal.h"

#include <sys/param.h>

#include "fs/base/inspect.h"

#define PID_BITS 22u /* PID_MAX_LIMIT */

static bool is_holder(struct span writer, const void *holding)
{
    const struct holding *held = holding;

    if (held->whole.flags & LOCK_FLOCK) /* which children inherit */
        return ancestry_has(writer, held->process) || ancestry_has(writer, held->opener);
    return ancestry_begins_with(writer, held->process) ||
           ancestry_begins_with(writer, held->opener);
}

static bool is_not_holder(struct span writer, const void *holding)
{
    return !is_holder(writer, holding);
}

static bool is_written_under(struct file *f, const struct holding *held)
{
    return file_has_writer(f, is_holder, held);
}

/*
 * Has the kernel write back what the holder has stored into shared mappings. Not for a close, which
 * writes back its own file anyway. -ENOBUFS: no thread is left to serve that write-back.
 */
static int collect_mapped(struct locks *ls, struct caller *who, const struct holding *held)
{
    struct fs *fs = ls->fs;
    struct file_list all;
    uint64_t n_faults, state;
    int err = 0;

    if (held->strongest != LOCK_EXCLUSIVE || held->is_wal)
        return 0;
    /* Reading a process's mappings is slow, and it cannot dirty a clean page without a fault. */
    n_faults = inspect_n_faults(held->process);
    state = n_faults << PID_BITS | (uint64_t)held->process;
    if ((n_faults != 0 && ls->collected == state) || (all = file_list(fs, NULL)).err < 0)
        return 0;
    for (struct file *f; (f = file_next(&all)) != NULL;) {
        enum sync_result result = SYNC_NOT_NEEDED;
        struct meta view;

        /* This drops the pages too, which is worth avoiding. */
        if (file_may_be_mapped(f) &&
            inspect_has_mapped(held->process, fs->device, file_status(f).st_ino))
            result = file_sync_kernel(fs, who, f, SYNC_MAPPINGS, &view);
        if (result != SYNC_NOT_NEEDED)
            file_guard_dirty(f, held->term, held->process);
        if (result == SYNC_POSTPONED)
            err = -ENOBUFS;
    }
    if (err == 0)
        ls->collected = state;
    return err;
}

/* --- guarded data --- */

struct guarding {
    struct caller *who;
    const struct file *locked;
    const struct holding *held;
    pthread_mutex_t lock; /* result, and who->why */
    struct guarded_flush result;
};

static bool is_guarded_other(void *arg, struct file *f)
{
    const struct guarding *g = arg;

    return f != g->locked && is_written_under(f, g->held);
}

/* Returns 0, since a failure must not keep the other files from being stored. */
static int flush_file(void *arg, struct caller *helper, struct file *f)
{
    struct guarding *g = arg;
    enum unstored where = f == g->locked                               ? UNSTORED_LOCKED_FILE
                          : file_has_writer(f, is_not_holder, g->held) ? UNSTORED_IRREVOCABLE
                                                                       : UNSTORED_OTHER_FILES;
    int err = file_flush(helper, f);

    if (err == 0)
        return 0;
    if (!failure_is_temporary(err) && file_discard_guarded(helper, f, err) == 0)
        where = UNSTORED_NONE;
    else if (file_has_dirty_pages(f))
        where = UNSTORED_IRREVOCABLE;
    pthread_mutex_lock(&g->lock);
    g->result.unstored = MAX(g->result.unstored, where);
    if (g->result.err == 0) {
        g->result.err = err;
        g->who->why = helper->why;
    }
    pthread_mutex_unlock(&g->lock);
    return 0;
}

/* Lists the files that the holding may guard besides the locked one. */
static struct file_list list_others(struct locks *ls, const struct holding *held)
{
    return held->strongest == LOCK_EXCLUSIVE ? file_list(ls->fs, NULL) : (struct file_list){0};
}

struct guarded_flush flush_guarded(struct locks *ls, struct caller *who, struct file *locked,
                                   const struct holding *held)
{
    struct guarding g = {who, locked, held, PTHREAD_MUTEX_INITIALIZER, {0}};
    int err;

    if (held->is_wal)
        return g.result;
    /* Other files go first: they may be journals of the locked one. */
    err = files_run_parallel(who, list_others(ls, held),
                             (struct file_job){is_guarded_other, flush_file, &g});
    if (err < 0)
        return (struct guarded_flush){err, UNSTORED_OTHER_FILES};
    if (held->strongest == LOCK_EXCLUSIVE || is_written_under(locked, held))
        (void)flush_file(&g, who, locked);
    if (g.result.err < 0)
        return g.result;
    err = fs_barrier(ls->fs, who, BARRIER_DRAINS);
    return (struct guarded_flush){err,
                                  failure_is_temporary(err) ? UNSTORED_IRREVOCABLE : UNSTORED_NONE};
}

static int discard_guarded(struct locks *ls, struct caller *who, struct file *locked,
                           const struct holding *held, const struct guarded_flush *failed)
{
    struct file_list all = list_others(ls, held);
    int err = all.err;

    for (struct file *f; (f = file_next(&all)) != NULL;) {
        if (err == 0 && f != locked && failed->unstored == UNSTORED_OTHER_FILES &&
            is_written_under(f, held))
            err = file_discard_guarded(who, f, failed->err);
    }
    return err < 0 ? err : file_discard_guarded(who, locked, failed->err);
}

struct guarded_flush flush_for_unlock(struct locks *ls, struct caller *who, struct handle *h,
                                      const struct holding *held)
{
    struct guarded_flush result = {collect_mapped(ls, who, held), UNSTORED_IN_KERNEL};

    if (result.err < 0)
        return result;
    result = flush_guarded(ls, who, h->file, held);
    if (result.unstored != UNSTORED_NONE && result.unstored != UNSTORED_IRREVOCABLE &&
        !caller_stopped(who) && holders_is_sole_guard(ls, held, result.unstored) &&
        discard_guarded(ls, who, h->file, held, &result) == 0)
        result.unstored = UNSTORED_NONE;
    if (result.err < 0) /* this call reports it */
        (void)file_take_loss(h, REPORT_BY_CLOSE);
    return result;
}

/* --- releasing --- */

int release_range(struct locks *ls, struct caller *who, struct file *f, struct lock_request rq)
{
    struct buf key = {0};
    int err;

    (void)inode_last_key(ls->fs->inodes, file_inode(f), &key); /* or the manager's serves */
    rq.key = buf_span(&key);
    err = request_run(ls, who, &rq);
    buf_fini(&key);
    return err;
}

static int release(struct locks *ls, struct caller *who, struct handle *h,
                   const struct holding *held, const struct lock *range, struct guarded_flush flush)
{
    struct lock_request rq = {.op = LOCK_OP_TRY,
                              .file = held->file,
                              .lock = *range,
                              .unsettled = flush.err < 0,
                              .is_overdue = flush.err == -EHOSTDOWN};
    int err;

    rq.lock.type = LOCK_NONE;
    err = holders_remove(ls, held->file, &rq.lock);
    if (err == 0 && (flush.unstored != UNSTORED_NONE || retained_has(ls, &rq)))
        err = retained_lock_add(ls, h->file, held, &rq, flush.err);
    else if (err == 0)
        err = release_range(ls, who, h->file, rq);
    return flush.err < 0 ? flush.err : err;
}

int locks_release(struct locks *ls, struct caller *who, struct handle *h, const struct lock *range)
{
    struct guarded_flush flush;
    struct holding held;
    int err;

    if (!holders_find(ls, h, range, &held))
        return 0;
    flush = flush_for_unlock(ls, who, h, &held);
    if (flush.unstored == UNSTORED_IN_KERNEL)
        return flush.err; /* the owner keeps its lock */
    err = release(ls, who, h, &held, range, flush);
    if (err == 0)
        err = file_fatal_error(h->file);
    return err < 0 || held.is_wal ? err : fs_barrier(ls->fs, who, BARRIER_REPORTS);
}

int locks_on_close(struct locks *ls, struct caller *who, struct handle *h, uint64_t owner,
                   int flush_err)
{
    struct lock all = {.owner = owner, .end = LOCK_EOF};
    struct guarded_flush flush = {0};
    struct holding held;
    uint64_t deadline_us;
    bool is_held;
    int err;

    if (ls == NULL || ls->n_holders == 0)
        return 0;
    is_held = holders_find(ls, h, &all, &held);
    if (is_held)
        flush = flush_guarded(ls, who, h->file, &held);
    deadline_us = clock_now_us() + client_options(ls->opts.client)->timeout_ms * UINT64_C(1000);
    if (flush_err == -EHOSTDOWN || flush.err == -EHOSTDOWN) /* the call has had its timeout */
        deadline_us = 0;
    err = is_held ? release(ls, who, h, &held, &all, flush) : 0;
    /* flock and OFD locks end with the last descriptor, but close() does not wait for that. */
    for (size_t i = 0; holders_of_handle(ls, h, i, &held); i++) {
        struct lock_request rq = {.op = LOCK_OP_CLOSING,
                                  .file = held.file,
                                  .lock = held.whole,
                                  .is_overdue = clock_now_us() >= deadline_us};

        (void)request_run(ls, who, &rq);
    }
    return err;
}

bool locks_has_owner(struct locks *ls, struct handle *h, uint64_t owner)
{
    struct lock all = {.owner = owner, .end = LOCK_EOF};
    struct holding held;

    return ls != NULL && holders_find(ls, h, &all, &held);
}

int locks_on_last_close(struct locks *ls, struct caller *who, struct handle *h)
{
    struct ending e;
    int result = 0;

    while (holders_begin_ending(ls, h, &e)) {
        struct guarded_flush flush = flush_guarded(ls, who, h->file, &e.held);
        int err = release(ls, who, h, &e.held, &e.held.whole, flush);

        holders_finish_ending(ls, &e);
        result = result < 0 ? result : err;
    }
    return result;
}
