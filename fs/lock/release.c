/* release.c - gives up locks, after storing what was written under them. */
#include "fs/lock/internal.h"

#include "fs/base/inspect.h"

#define PID_BITS 22u /* PID_MAX_LIMIT */

static bool is_written_under(struct file *f, const struct holding *held)
{
    bool inherited = held->whole.flags & LOCK_FLOCK;

    return file_is_written_by(f, held->process, inherited) ||
           (held->opener != held->process && file_is_written_by(f, held->opener, inherited));
}

void collect_mapped(struct locks *ls, struct caller *who, const struct holding *held)
{
    struct fs *fs = ls->fs;
    struct file_list all;
    uint64_t n_faults, state;
    struct meta view;

    if (held->strongest != LOCK_EXCLUSIVE || held->is_wal)
        return;
    /* Reading a process's mappings is slow, and it cannot dirty a clean page without a fault. */
    n_faults = inspect_n_faults(held->process);
    state = n_faults << PID_BITS | (uint64_t)held->process;
    if ((n_faults != 0 && ls->collected == state) || (all = file_list(fs, NULL)).err < 0)
        return;
    for (struct file *f; (f = file_next(&all)) != NULL;) {
        /* This drops the pages too, which is worth avoiding. */
        if (file_may_be_mapped(f) &&
            inspect_has_mapped(held->process, fs->device, file_status(f).st_ino) != 0 &&
            file_sync_kernel(fs, who, f, SYNC_MAPPINGS, &view) == SYNC_DONE)
            file_guard_dirty(f, held->term, held->process);
    }
    ls->collected = state;
}

int flush_guarded(struct locks *ls, struct handle *h, const struct holding *held)
{
    bool exclusive = held->strongest == LOCK_EXCLUSIVE;
    struct file_list all =
        exclusive && !held->is_wal ? file_list(ls->fs, NULL) : (struct file_list){0};
    int result = all.err, err;

    if (held->is_wal)
        return 0;
    /* Other files go first: they may be journals of the locked one. */
    for (struct file *f; (f = file_next(&all)) != NULL;) {
        err = f != h->file && is_written_under(f, held) ? file_flush_guarded(ls->fs, f) : 0;
        result = result < 0 ? result : err;
    }
    err = exclusive || is_written_under(h->file, held) ? file_flush_guarded(ls->fs, h->file) : 0;
    if (result == 0 && err == 0)
        err = fs_barrier(ls->fs, &(struct caller){0}, BARRIER_DRAINS);
    return result < 0 ? result : err;
}

static int release(struct locks *ls, struct handle *h, const struct holding *held,
                   const struct lock *range)
{
    struct awaited_request a = {.rq = {.op = LOCK_OP_TRY, .file = held->file, .lock = *range}};
    struct buf key = {0};
    int flush_err, err;

    (void)inode_last_key(ls->fs->inodes, file_inode(h->file), &key); /* or the manager's serves */
    a.rq.key = buf_span(&key);
    a.rq.lock.type = LOCK_NONE;
    flush_err = flush_guarded(ls, h, held);
    a.rq.unsettled = flush_err < 0;
    err = holders_remove(ls, held->file, &a.rq.lock);
    if (err == 0) {
        request_start(ls, &a);
        err = request_await(&a);
    }
    buf_fini(&key);
    return flush_err < 0 ? flush_err : err;
}

int locks_release(struct locks *ls, struct caller *who, struct handle *h, const struct lock *range)
{
    struct holding held;
    int err;

    if (!holders_find(ls, h, range, &held))
        return 0;
    collect_mapped(ls, who, &held);
    err = release(ls, h, &held, range);
    return err < 0 || held.is_wal ? err : fs_barrier(ls->fs, who, BARRIER_REPORTS);
}

int locks_on_close(struct locks *ls, struct handle *h, uint64_t owner)
{
    struct lock all = {.owner = owner, .end = LOCK_EOF};
    struct holding held;
    int err;

    if (ls == NULL || ls->n_holders == 0)
        return 0;
    err = holders_find(ls, h, &all, &held) ? release(ls, h, &held, &all) : 0;
    /* flock and OFD locks end with the last descriptor, but close() does not wait for that. */
    for (size_t i = 0; holders_of_handle(ls, h, i, &held); i++) {
        struct awaited_request a = {
            .rq = {.op = LOCK_OP_CLOSING, .file = held.file, .lock = held.whole}};

        request_start(ls, &a);
        (void)request_await(&a);
    }
    return err;
}

int locks_on_last_close(struct locks *ls, struct handle *h)
{
    struct ending e;
    int result = 0;

    while (holders_begin_ending(ls, h, &e)) {
        int err = release(ls, h, &e.held, &e.held.whole);

        holders_finish_ending(ls, &e);
        result = result < 0 ? result : err;
    }
    return result;
}
