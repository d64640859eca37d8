/*
 * failure.c - what becomes of dirty data that a commit could not store.
 *
 * Data that a write has accepted stays in its file and is retried: while a writer has the file
 * open, and after that in the mount's queue. It is discarded only by failure_discard_locked(), and
 * only for a cause in losses.h.
 *
 * A discard is reported as Linux reports a failed write-back. Each open handle reports it once. If
 * none has done so, the next fsync through a later handle does.
 */
#include "fs/file/internal.h"

#include <assert.h>

/* True if no retry can store the data. */
static bool is_final(int err)
{
    return err == -ESTALE || err == -EFBIG || err == -EBADMSG || err == -ENOLCK ||
           err == FILE_CRASHED;
}

bool failure_is_temporary(int err)
{
    return err < 0 && !is_final(err) && err != -EACCES && err != -EROFS;
}

enum loss_cause failure_cause_locked(const struct file *f, int err)
{
    if (err == -ENOLCK)
        return LOSS_LOCK_REVOKED;
    return err == -ESTALE && (inode_is_gone(f->entry.inode) || f->failure.overwritten)
               ? LOSS_FILE_REPLACED
               : LOSS_UNSTORABLE;
}

/* --- discarding --- */

/* Only fsync reports the loss of an earlier writer's data: it must not fail a later one's close. */
void failure_tell_handles_locked(struct file *f, int err, uint64_t term, bool of_open_writers)
{
    for (struct list *l = f->handles.next; l != &f->handles; l = l->next) {
        struct handle *h = container_of(l, struct handle, file_link);

        h->loss.err = err;
        h->loss.fails_close |= of_open_writers && h->mode.write;
        if (term != 0) {
            h->lost_term = term;
            h->lock_epoch = 0; /* so that its next lock reloads the pages */
        }
        handle_save_locked(h);
    }
}

static void record_locked(struct file *f, struct loss loss)
{
    struct buf key = {0};

    (void)inode_last_key(f->fs->inodes, f->entry.inode, &key);
    loss.key = buf_span(&key);
    if (loss.reason == NULL && f->failure.err == loss.err)
        loss.reason = f->failure.why.msg;
    losses_record(&f->fs->losses, &loss);
    buf_fini(&key);
}

static bool has_reached_program(const struct failure *failure)
{
    enum fs_call by = failure->reported_by;

    return failure->reported &&
           (by == CALL_FLUSH || by == CALL_FSYNC || by == CALL_LOCK || by == CALL_SETATTR);
}

void failure_discard_locked(struct file *f, unsigned first, unsigned n, enum loss_cause cause,
                            int err)
{
    struct inode *in = f->entry.inode;
    bool is_reported = has_reached_program(&f->failure);

    if (n == 0)
        return;
    assert(first + n <= f->n_batches && (first > 0 || f->commit == NULL));
    for (unsigned i = first; i < first + n; i++) {
        const struct batch *b = f->batches[i];

        is_reported &= b->policy != BATCH_QUEUED; /* that close has only reported a delay */
        failure_tell_handles_locked(f, cause == LOSS_UNLOCK_FAILED ? -ENOLCK : err, b->term,
                                    b->policy != BATCH_QUEUED);
    }
    record_locked(
        f,
        (struct loss){.cause = cause, .err = err, .file = is_reported ? 0 : file_st_ino_locked(f)});
    file_drop_batches_locked(f->fs, f, first, n);
    kernel_pages_changed(f->fs->inodes, in, 0);
    if (f->n_batches == 0 && in->state == INODE_NEW) /* it may or may not exist */
        inode_set_state(f->fs->inodes, in, INODE_DISPLACED);
    file_save_locked(f);
}

void failure_crash_locked(struct file *f)
{
    struct inode *in = f->entry.inode;

    if (f->fatal_err < 0)
        return;
    f->fatal_err = FILE_CRASHED;
    record_locked(f, (struct loss){.cause = LOSS_CRASH,
                                   .err = FILE_CRASHED,
                                   .reason = "the previous worker crashed",
                                   .file = file_st_ino_locked(f)});
    inode_set_state(f->fs->inodes, in, INODE_STALE);
    file_save_locked(f);
    kernel_pages_changed(f->fs->inodes, in, 0);
    inode_track(f->fs->inodes, in); /* which drops them */
}

int file_fatal_error(const struct file *f)
{
    return f->fatal_err;
}

void file_lose_pages(const struct caller *who, struct file *f, int err)
{
    if (f->fatal_err < 0) /* that loss is on record */
        return;
    pthread_mutex_lock(&f->lock);
    failure_tell_handles_locked(f, err, who->term, true);
    record_locked(f,
                  (struct loss){.cause = err == -EINTR ? LOSS_EXIT : failure_cause_locked(f, err),
                                .err = err,
                                .reason = "mapped pages could not be written back",
                                .file = file_st_ino_locked(f)});
    pthread_mutex_unlock(&f->lock);
}

void file_lose_at_exit(struct file *f)
{
    struct loss loss = {.cause = LOSS_EXIT, .err = -EINTR, .reason = "there was no time left"};

    pthread_mutex_lock(&f->lock);
    if (f->failure.err < 0)
        loss = (struct loss){.cause = LOSS_EXIT, .err = f->failure.err};
    if (f->n_batches > 0 && f->entry.inode->state != INODE_UNLINKED)
        record_locked(f, loss);
    pthread_mutex_unlock(&f->lock);
}

int file_take_loss(struct handle *h, enum loss_report by)
{
    struct file *f = h->file;
    int err = 0;

    if (f->fs->losses.n == 0 && !f->fs->write_behind) /* a conflict is reported like a loss */
        return f->fatal_err;
    pthread_mutex_lock(&f->lock);
    if (by == REPORT_BY_FSYNC || h->loss.fails_close) {
        err = losses_take(&f->fs->losses, file_st_ino_locked(f));
        err = h->loss.err < 0 ? h->loss.err : err;
        h->loss = (struct handle_loss){0};
    }
    pthread_mutex_unlock(&f->lock);
    return f->fatal_err < 0 ? f->fatal_err : err;
}

/* --- deciding --- */

/* True for an overwrite that lacks a write, or a truncation whose caller has got the error. */
static bool has_failed(const struct batch *b)
{
    return b->policy == BATCH_WITHHELD && (b->write_err < 0 || b->is_bare_truncate);
}

/* Returns the index of the latest REPLACE among the oldest n batches, or 0. */
static unsigned find_replace_locked(const struct file *f, unsigned n)
{
    while (n > 0 && f->batches[n - 1]->kind != BATCH_REPLACE)
        n--;
    return n > 0 ? n - 1 : 0;
}

bool failure_queue_locked(struct file *f)
{
    unsigned n = 0, replace;

    if (!writeback_enqueue_locked(f))
        return false;
    while (n < f->n_batches && !has_failed(f->batches[n]))
        f->batches[n++]->policy = BATCH_QUEUED;
    replace = find_replace_locked(f, n);
    if (replace > 0) {
        file_supersede_locked(f, f->commit != NULL, replace);
        (void)writeback_enqueue_locked(f); /* its share has shrunk */
    }
    return true;
}

void failure_abandon_locked(struct file *f, int err)
{
    enum loss_cause cause = LOSS_OVERWRITE_FAILED;
    unsigned n;

    if (is_final(err))
        cause = failure_cause_locked(f, err);
    else if (!failure_queue_locked(f))
        cause = LOSS_QUEUE_FULL;
    n = file_n_queued_locked(f);
    if (n == 0 && f->commit != NULL)
        n = 1; /* that batch is decided when its commit has ended */
    failure_discard_locked(f, n, f->n_batches - n, cause, err);
    writeback_update_locked(f->fs, f);
}

/*
 * True if the truncation b obsoletes the batches below it, whose commit has failed. Queued data
 * stays while that overwrite may fail, unless it keeps the truncation from freeing a full disk.
 */
static bool may_skip_to_locked(const struct file *f, const struct batch *b, enum commit_cause cause)
{
    bool is_queued = f->batches[0]->policy == BATCH_QUEUED;
    int err = f->failure.err;

    if (err == -ENOLCK || (is_queued && is_final(err))) /* they are lost in any case */
        return f->failure.overwritten && b->policy != BATCH_QUEUED;
    if (is_queued && b->policy == BATCH_WITHHELD)
        return cause == COMMIT_FLUSH && err == -ENOSPC && batch_is_blank(b) && b->write_err == 0;
    return cause != COMMIT_FLUSH;
}

bool failure_handle_locked(struct file *f, enum commit_cause cause)
{
    unsigned n_queued = file_n_queued_locked(f), replace = find_replace_locked(f, f->n_batches);
    int err = f->failure.err;

    assert(err < 0 && f->commit == NULL);
    if (err == BOUND_DIVERTED || conflict_needs_copy_locked(f)) { /* the data goes to the copy */
        f->failure.err = 0;
        return false;
    }
    if (replace > 0 && may_skip_to_locked(f, f->batches[replace], cause)) {
        file_supersede_locked(f, 0, replace);
        f->failure.err = 0;
        f->failure.reported = false;
        return false;
    }
    if (err == -ENOLCK || (n_queued > 0 && is_final(err))) {
        failure_discard_locked(f, 0, err == -ENOLCK ? 1 : n_queued, failure_cause_locked(f, err),
                               err);
        if (n_queued > 0 && f->n_batches > 0) /* a later writer's flush goes on */
            f->failure = (struct failure){.n_flushes = f->failure.n_flushes};
        return false;
    }
    if (file_users_locked(f).n_writers == 0)
        failure_abandon_locked(f, err);
    return true;
}
