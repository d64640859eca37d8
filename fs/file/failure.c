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

#include "common/base/transition.h"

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
    ENQUEUE, /* all but a failed overwrite, which is dropped */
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

static const unsigned transitions[] = {
    [FAILURE_NONE] = TO(FAILURE_UNREPORTED),
    [FAILURE_UNREPORTED] = TO(FAILURE_NONE) | TO(FAILURE_SEEN) | TO(FAILURE_REPORTED),
    [FAILURE_SEEN] = TO(FAILURE_NONE) | TO(FAILURE_UNREPORTED) | TO(FAILURE_REPORTED),
    [FAILURE_REPORTED] = TO(FAILURE_NONE) | TO(FAILURE_UNREPORTED) | TO(FAILURE_SEEN),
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
    return err == -ESTALE && (inode_is_gone(f->entry.inode) || f->failure.err == OVERWRITTEN)
               ? LOSS_FILE_REPLACED
               : LOSS_UNSTORABLE;
}

/* --- the latest failure --- */

static void enter_locked(struct file *f, enum failure_state next)
{
    TRANSITION(transitions, f->failure.state, next);
}

int failure_error_locked(const struct file *f)
{
    return f->failure.err == OVERWRITTEN ? -ESTALE : f->failure.err;
}

int failure_flush_error_locked(const struct file *f)
{
    return f->failure.state != FAILURE_UNREPORTED ? failure_error_locked(f) : 0;
}

void failure_note_locked(struct file *f, int err, const struct err *why)
{
    assert(err < 0);
    f->failure.err = err;
    f->failure.why = *why;
    if (f->failure.state == FAILURE_NONE)
        enter_locked(f, FAILURE_UNREPORTED);
}

void failure_note_write_locked(struct file *f)
{
    f->failure.is_on_record = false;
    if (f->failure.state != FAILURE_NONE)
        enter_locked(f, FAILURE_UNREPORTED);
}

void failure_clear_locked(struct file *f)
{
    f->failure.err = 0;
    f->failure.is_on_record = false;
    enter_locked(f, FAILURE_NONE);
}

static bool tells_program(enum fs_call call)
{
    return call == CALL_FLUSH || call == CALL_FSYNC || call == CALL_LOCK || call == CALL_SETATTR;
}

int failure_report_locked(struct caller *who, struct file *f, uint64_t serial)
{
    assert(f->failure.state != FAILURE_NONE);
    if (serial < f->last_serial)
        enter_locked(f, FAILURE_UNREPORTED);
    else
        enter_locked(f, tells_program(who->call) ? FAILURE_REPORTED : FAILURE_SEEN);
    who->why = f->failure.why;
    return failure_error_locked(f);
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
            h->lock_stamp = 0; /* so that its next lock reloads the pages */
        }
        handle_save_locked(h);
    }
}

static void record_locked(struct file *f, struct loss loss)
{
    struct buf key = {0};

    (void)inode_last_key(f->fs->inodes, f->entry.inode, &key);
    loss.key = buf_span(&key);
    if (loss.reason == NULL && failure_error_locked(f) == loss.err)
        loss.reason = f->failure.why.msg;
    losses_record(&f->fs->losses, &loss);
    buf_fini(&key);
}

/* Drops n batches from index `first` on, none of which is being committed. */
static void discard_locked(struct file *f, unsigned first, unsigned n, enum loss_cause cause,
                           int err)
{
    struct inode *in = f->entry.inode;
    bool is_reported = f->failure.state == FAILURE_REPORTED;

    assert(first + n <= f->n_batches && (first > 0 || f->commit == NULL));
    for (unsigned i = first; i < first + n; i++) {
        const struct batch *b = f->batches[i];

        is_reported &= b->policy != BATCH_QUEUED; /* that close has only reported a delay */
        failure_tell_handles_locked(f, cause == LOSS_UNLOCK_FAILED ? -ENOLCK : err, b->term,
                                    b->policy != BATCH_QUEUED);
    }
    record_locked(f, (struct loss){.cause = cause,
                                   .err = err,
                                   .file = is_reported ? 0 : file_st_ino_locked(f),
                                   .is_known = f->failure.is_on_record});
    file_drop_batches_locked(f->fs, f, first, n);
    kernel_pages_changed(f->fs->inodes, in, 0);
    if (f->n_batches == 0 && in->state == INODE_NEW) /* it may or may not exist */
        inode_set_state(f->fs->inodes, in, INODE_DISPLACED);
    file_save_locked(f);
}

void failure_on_crash_locked(struct file *f, bool lacks_name)
{
    struct inode *in = f->entry.inode;

    if (file_fatal_error(f) < 0)
        return;
    file_set_lifecycle_locked(f, lacks_name ? LIFECYCLE_CRASHED_PENDING : LIFECYCLE_CRASHED);
    record_locked(f, (struct loss){.cause = LOSS_CRASH,
                                   .err = FILE_CRASHED,
                                   .reason = "the previous worker crashed",
                                   .file = file_st_ino_locked(f)});
    inode_set_state(f->fs->inodes, in, INODE_STALE);
    file_save_locked(f);
    kernel_pages_changed(f->fs->inodes, in, 0);
    inode_track(f->fs->inodes, in); /* which drops them */
}

void file_lose_pages(const struct caller *who, struct file *f, int err)
{
    if (file_fatal_error(f) < 0) /* that loss is on record */
        return;
    file_lock(f);
    failure_tell_handles_locked(f, err, who->term, true);
    record_locked(f, (struct loss){.cause = err == -EINTR ? LOSS_EXIT : cause_locked(f, err),
                                   .err = err,
                                   .reason = "mapped pages could not be written back",
                                   .file = file_st_ino_locked(f)});
    file_unlock(f);
}

void file_lose_at_exit(struct file *f, int err, const char *reason)
{
    struct loss loss = {.cause = LOSS_EXIT, .err = err, .reason = reason};

    file_lock(f);
    if (failure_error_locked(f) < 0)
        loss = (struct loss){.cause = LOSS_EXIT, .err = failure_error_locked(f)};
    if (f->n_batches > 0 && f->entry.inode->state != INODE_UNLINKED)
        record_locked(f, loss);
    file_unlock(f);
}

int fs_take_crash(struct fs *fs, uint64_t st_ino)
{
    return losses_peek(&fs->losses, st_ino) == FILE_CRASHED ? losses_take(&fs->losses, st_ino) : 0;
}

int file_take_loss(struct handle *h, enum loss_report by)
{
    struct file *f = h->file;
    int err = 0;

    if (f->fs->losses.n == 0 &&
        !f->fs->policy.defers_changes) /* a conflict is reported like a loss */
        return file_fatal_error(f);
    file_lock(f);
    if (by == REPORT_BY_FSYNC || h->loss.fails_close) {
        err = losses_take(&f->fs->losses, file_st_ino_locked(f));
        err = h->loss.err < 0 ? h->loss.err : err;
        h->loss = (struct handle_loss){0};
    }
    file_unlock(f);
    return file_fatal_error(f) < 0 ? file_fatal_error(f) : err;
}

/* --- deciding --- */

static bool is_all_blank_locked(const struct file *f)
{
    for (unsigned i = 0; i < f->n_batches; i++) {
        if (!batch_is_blank(f->batches[i]) || f->batches[i]->policy == BATCH_INCOMPLETE)
            return false;
    }
    return true;
}

/* The view keeps its size and times, as that of a deleted file does on a local disk. */
void failure_drop_blank_locked(struct file *f)
{
    struct inode *in = f->entry.inode;
    struct found view = f->base.found;

    if (in->state != INODE_STALE || f->n_batches == 0 || f->state != FILE_IDLE ||
        (f->lifecycle != LIFECYCLE_ORDINARY && f->lifecycle != LIFECYCLE_CREATED) ||
        !is_all_blank_locked(f))
        return;
    view.meta = file_meta_locked(f);
    view.meta.value_id = view.meta.size > 0 ? f->base.found.meta.value_id : 0;
    for (unsigned i = 0; i < f->n_batches; i++)
        inode_change_locally(f->fs->inodes, in, &f->batches[i]->attrs);
    file_drop_batches_locked(f->fs, f, 0, f->n_batches);
    failure_clear_locked(f);
    base_set_locked(f, &view, view.meta.size > 0 ? f->base.pinned : NULL, true);
}

/* Returns the index of the latest REPLACE among the oldest n batches, or 0. */
static unsigned find_replace_locked(const struct file *f, unsigned n)
{
    while (n > 0 && f->batches[n - 1]->kind != BATCH_REPLACE)
        n--;
    return n > 0 ? n - 1 : 0;
}

/* Queues all that precedes a failed overwrite. */
static void enqueue_locked(struct file *f)
{
    unsigned n = 0, replace;

    writeback_enqueue_locked(f);
    while (n < f->n_batches && !batch_needs_writer(f->batches[n]))
        batch_set_policy(f->batches[n++], BATCH_QUEUED);
    replace = find_replace_locked(f, n);
    if (replace > 0)
        file_supersede_locked(f, f->commit != NULL, replace);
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
        enqueue_locked(f);
        cause = LOSS_OVERWRITE_FAILED;
        [[fallthrough]];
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
    int err = failure_error_locked(f);

    if (err == -ENOLCK || (is_queued && is_final(err))) /* they are lost in any case */
        return f->failure.err == OVERWRITTEN && b->policy != BATCH_QUEUED;
    if (is_queued && batch_is_withheld(b))
        return cause == COMMIT_FLUSH && err == -ENOSPC && batch_is_blank(b) &&
               b->policy != BATCH_INCOMPLETE;
    return cause != COMMIT_FLUSH;
}

static enum event commit_event_locked(const struct file *f, enum commit_cause cause)
{
    unsigned replace = find_replace_locked(f, f->n_batches);
    int err = failure_error_locked(f);

    if (replace > 0 && obsoletes_locked(f, f->batches[replace], cause))
        return COMMIT_OBSOLETE;
    if (err == -ENOLCK)
        return COMMIT_FENCED;
    return is_final(err) ? COMMIT_REJECTED : COMMIT_DELAYED;
}

/*
 * A writer keeps expired data until its close, so that each of its flushes fails. Write-behind goes
 * on without it, so the next barrier must learn of the loss now.
 */
static void record_if_expired_locked(struct file *f, int err)
{
    if (!f->fs->policy.defers_changes || err != -ESTALE || f->failure.is_on_record ||
        cause_locked(f, err) != LOSS_UNSTORABLE)
        return;
    record_locked(f, (struct loss){.cause = LOSS_UNSTORABLE, .err = err});
    f->failure.is_on_record = true;
}

bool failure_on_commit_locked(struct file *f, enum commit_cause cause)
{
    unsigned n_queued = file_n_queued_locked(f);
    int err = failure_error_locked(f);
    enum outcome outcome;

    assert(err < 0 && f->commit == NULL);
    failure_drop_blank_locked(f);
    if (f->n_batches == 0)
        return false;
    if (err == BOUND_DIVERTED) { /* the data goes to the copy */
        failure_clear_locked(f);
        return false;
    }
    outcome = decide_locked(f, commit_event_locked(f, cause), err);
    if (outcome == KEEP)
        record_if_expired_locked(f, err);
    if (outcome != SUPERSEDE && outcome != DROP_OLDEST && outcome != DROP_QUEUED)
        return true;
    /* A flush goes on with the other batches. */
    if (outcome == SUPERSEDE || ((n_queued > 0 || outcome == DROP_OLDEST) && f->n_batches > 0))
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
        enqueue_locked(f);
}
