/*
 * failure.c - what becomes of dirty data that a commit could not store.
 *
 * Data that a write has accepted stays in its file and is retried: while a writer has the file
 * open, and after that in the mount's queue. It is discarded only with its lock or as the table
 * below says, and only for a cause in losses.h.
 *
 * A discard is reported as Linux reports a failed write-back. Each open handle reports it once. If
 * none has done so, the next fsync through a later handle does.
 */
#include "fs/file/internal.h"

#include <assert.h>
#include <stdlib.h>

/*
 * DELAYED: a retry may succeed. REJECTED: none can. FENCED: the data's lock is lost. OBSOLETE: a
 * program has truncated the file since.
 */
enum event {
    COMMIT_DELAYED,
    COMMIT_REJECTED,
    COMMIT_FENCED,
    COMMIT_OBSOLETE,
    CLOSE_DELAYED,
    CLOSE_REJECTED,
    UNLOCK_FAILED,
    FILE_REPLACED,
    N_EVENTS
};

/* Who is responsible for the dirty batches. The queued ones are always the oldest. */
enum custody { WRITER, WRITER_AND_QUEUE, QUEUE, NOBODY, N_CUSTODIES };

enum outcome {
    KEEP,
    ENQUEUE, /* all but a failed overwrite, if the queue has room; the rest is dropped */
    DROP_UNQUEUED,
    DROP_QUEUED,
    DROP_OLDEST,
    DROP_GUARDED, /* the batches that were written under a lock */
    SUPERSEDE,    /* drops what precedes the truncation, which is no loss */
};

/* clang-format off */
static const enum outcome outcomes[N_EVENTS][N_CUSTODIES] = {
    /*                   WRITER        WRITER_AND_QUEUE  QUEUE          NOBODY */
    [COMMIT_DELAYED]  = {KEEP,         KEEP,             ENQUEUE,       ENQUEUE},
    [COMMIT_REJECTED] = {KEEP,         DROP_QUEUED,      DROP_QUEUED,   DROP_UNQUEUED},
    [COMMIT_FENCED]   = {DROP_OLDEST,  DROP_OLDEST,      DROP_OLDEST,   DROP_OLDEST},
    [COMMIT_OBSOLETE] = {SUPERSEDE,    SUPERSEDE,        SUPERSEDE,     SUPERSEDE},
    [CLOSE_DELAYED]   = {KEEP,         KEEP,             ENQUEUE,       ENQUEUE},
    [CLOSE_REJECTED]  = {KEEP,         KEEP,             DROP_UNQUEUED, DROP_UNQUEUED},
    [UNLOCK_FAILED]   = {DROP_GUARDED, DROP_GUARDED,     DROP_GUARDED,  DROP_GUARDED},
    [FILE_REPLACED]   = {KEEP,         DROP_QUEUED,      DROP_QUEUED,   KEEP},
};
/* clang-format on */

/* Who has received the error since the last write. */
enum audience {
    TOLD_NOBODY,
    TOLD_MOUNT,   /* a flush whose result does not tell a program about its data */
    TOLD_PROGRAM, /* a close, fsync, unlock or truncation */
};

struct failure {
    int err; /* 0: none, and then the next three do not count */
    struct err why;
    bool overwritten; /* the -ESTALE stands for OVERWRITTEN */
    enum audience told;
    unsigned n_flushes;
};

/* --- classes of errors --- */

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

static enum loss_cause cause_locked(const struct file *f, int err)
{
    if (err == -ENOLCK)
        return LOSS_LOCK_REVOKED;
    return err == -ESTALE && (inode_is_gone(f->entry.inode) || f->failure->overwritten)
               ? LOSS_FILE_REPLACED
               : LOSS_UNSTORABLE;
}

/* --- the latest failure --- */

struct failure *failure_new(void)
{
    return calloc(1, sizeof(struct failure));
}

void failure_free(struct failure *failure)
{
    free(failure);
}

int failure_error_locked(const struct file *f)
{
    return f->failure->err;
}

int failure_flush_error_locked(const struct file *f)
{
    return f->failure->told != TOLD_NOBODY ? f->failure->err : 0;
}

unsigned failure_n_flushes_locked(const struct file *f)
{
    return f->failure->n_flushes;
}

void failure_note_locked(struct file *f, enum commit_cause cause, int err, const struct err *why)
{
    assert(err < 0);
    f->failure->err = err == OVERWRITTEN ? -ESTALE : err;
    f->failure->overwritten = err == OVERWRITTEN;
    f->failure->why = *why;
    f->failure->n_flushes += cause == COMMIT_FLUSH;
}

void failure_note_write_locked(struct file *f)
{
    f->failure->told = TOLD_NOBODY;
}

void failure_clear_locked(struct file *f)
{
    *f->failure = (struct failure){.n_flushes = f->failure->n_flushes};
}

static enum audience audience_of(enum fs_call call)
{
    if (call == CALL_FLUSH || call == CALL_FSYNC || call == CALL_LOCK || call == CALL_SETATTR)
        return TOLD_PROGRAM;
    return TOLD_MOUNT;
}

int failure_report_locked(struct caller *who, struct file *f, uint64_t serial)
{
    assert(f->failure->err < 0);
    f->failure->told = serial == f->last_serial ? audience_of(who->call) : TOLD_NOBODY;
    who->why = f->failure->why;
    return f->failure->err;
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
    if (loss.reason == NULL && f->failure->err == loss.err)
        loss.reason = f->failure->why.msg;
    losses_record(&f->fs->losses, &loss);
    buf_fini(&key);
}

/* Drops n batches from index `first` on, none of which is being committed. */
static void discard_locked(struct file *f, unsigned first, unsigned n, enum loss_cause cause,
                           int err)
{
    struct inode *in = f->entry.inode;
    bool is_reported = f->failure->told == TOLD_PROGRAM;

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

void failure_on_crash_locked(struct file *f)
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
    record_locked(f, (struct loss){.cause = err == -EINTR ? LOSS_EXIT : cause_locked(f, err),
                                   .err = err,
                                   .reason = "mapped pages could not be written back",
                                   .file = file_st_ino_locked(f)});
    pthread_mutex_unlock(&f->lock);
}

void file_lose_at_exit(struct file *f, int err, const char *reason)
{
    struct loss loss = {.cause = LOSS_EXIT, .err = err, .reason = reason};

    pthread_mutex_lock(&f->lock);
    if (f->failure->err < 0)
        loss = (struct loss){.cause = LOSS_EXIT, .err = f->failure->err};
    if (f->n_batches > 0 && f->entry.inode->state != INODE_UNLINKED)
        record_locked(f, loss);
    pthread_mutex_unlock(&f->lock);
}

int file_take_loss(struct handle *h, enum loss_report by)
{
    struct file *f = h->file;
    int err = 0;

    if (f->fs->losses.n == 0 &&
        !f->fs->policy.copies_conflicts) /* a conflict is reported like a loss */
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

/* Queues all that precedes a failed overwrite. False: the queue has no room. */
static bool enqueue_locked(struct file *f)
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

static enum custody custody_locked(const struct file *f)
{
    bool has_queued = file_n_queued_locked(f) > 0;

    if (file_users_locked(f).n_writers > 0)
        return has_queued ? WRITER_AND_QUEUE : WRITER;
    return has_queued ? QUEUE : NOBODY;
}

/* Spares a batch that is being committed, which is decided when that has ended. */
static void discard_range_locked(struct file *f, unsigned from, unsigned to, enum loss_cause cause,
                                 int err)
{
    if (from == 0 && f->commit != NULL)
        from = 1;
    if (from < to)
        discard_locked(f, from, to - from, cause, err);
}

/* Carries out the table's outcome, and returns it. */
static enum outcome decide_locked(struct file *f, enum event event, int err)
{
    enum outcome outcome = outcomes[event][custody_locked(f)];
    enum loss_cause cause = event == FILE_REPLACED ? LOSS_FILE_REPLACED : cause_locked(f, err);

    switch (outcome) {
    case KEEP:
        return outcome;
    case SUPERSEDE:
        file_supersede_locked(f, 0, find_replace_locked(f, f->n_batches));
        return outcome;
    case ENQUEUE:
        cause = enqueue_locked(f) ? LOSS_OVERWRITE_FAILED : LOSS_QUEUE_FULL;
        __attribute__((fallthrough));
    case DROP_UNQUEUED:
        discard_range_locked(f, file_n_queued_locked(f), f->n_batches, cause, err);
        break;
    case DROP_QUEUED:
        discard_range_locked(f, 0, file_n_queued_locked(f), cause, err);
        break;
    case DROP_OLDEST:
        discard_locked(f, 0, 1, cause, err);
        break;
    case DROP_GUARDED:
        for (unsigned i = f->n_batches; i-- > 0;) {
            if (f->batches[i]->term != 0)
                discard_locked(f, i, 1, failure_is_temporary(err) ? LOSS_UNLOCK_FAILED : cause,
                               err);
        }
        break;
    }
    writeback_update_locked(f->fs, f);
    return outcome;
}

/*
 * True if the truncation b obsoletes the batches below it, whose commit has failed. Queued data
 * stays while that overwrite may fail, unless it keeps the truncation from freeing a full disk.
 */
static bool obsoletes_locked(const struct file *f, const struct batch *b, enum commit_cause cause)
{
    bool is_queued = f->batches[0]->policy == BATCH_QUEUED;
    int err = f->failure->err;

    if (err == -ENOLCK || (is_queued && is_final(err))) /* they are lost in any case */
        return f->failure->overwritten && b->policy != BATCH_QUEUED;
    if (is_queued && b->policy == BATCH_WITHHELD)
        return cause == COMMIT_FLUSH && err == -ENOSPC && batch_is_blank(b) && b->write_err == 0;
    return cause != COMMIT_FLUSH;
}

static enum event commit_event_locked(const struct file *f, enum commit_cause cause)
{
    unsigned replace = find_replace_locked(f, f->n_batches);
    int err = f->failure->err;

    if (replace > 0 && obsoletes_locked(f, f->batches[replace], cause))
        return COMMIT_OBSOLETE;
    if (err == -ENOLCK)
        return COMMIT_FENCED;
    return is_final(err) ? COMMIT_REJECTED : COMMIT_DELAYED;
}

bool failure_on_commit_locked(struct file *f, enum commit_cause cause)
{
    unsigned n_queued = file_n_queued_locked(f);
    int err = f->failure->err;
    enum outcome outcome;

    assert(err < 0 && f->commit == NULL);
    if (err == BOUND_DIVERTED || conflict_needs_copy_locked(f)) { /* the data goes to the copy */
        failure_clear_locked(f);
        return false;
    }
    outcome = decide_locked(f, commit_event_locked(f, cause), err);
    if (outcome != SUPERSEDE && outcome != DROP_OLDEST && outcome != DROP_QUEUED)
        return true;
    if (outcome == SUPERSEDE || (n_queued > 0 && f->n_batches > 0)) /* a later flush goes on */
        failure_clear_locked(f);
    return false;
}

void failure_on_last_close_locked(struct file *f, int err)
{
    (void)decide_locked(f, is_final(err) ? CLOSE_REJECTED : CLOSE_DELAYED, err);
}

void failure_on_unlock_locked(struct file *f, int err)
{
    (void)decide_locked(f, UNLOCK_FAILED, err);
}

void failure_on_revocation_locked(struct file *f)
{
    for (unsigned i = f->n_batches; i-- > 0;) {
        if (guard_is_revoked(f, f->batches[i]))
            discard_locked(f, i, 1, LOSS_LOCK_REVOKED, -ENOLCK);
    }
}

void failure_on_replaced_locked(struct file *f)
{
    (void)decide_locked(f, FILE_REPLACED, -ESTALE);
}

/* A close returns before its RELEASE has queued the data. */
void failure_on_overwrite_locked(struct file *f)
{
    if (f->n_batches > 0 && failure_is_temporary(failure_flush_error_locked(f)))
        (void)enqueue_locked(f);
}
