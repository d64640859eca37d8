/* throttle.c - makes writers wait while too much of their data is in memory. */
#include "fs/file/internal.h"

#define STAGE_LEN STRIPE_LEN        /* unstaged bytes that are sent off together */
#define DIRTY_FILE_MIN (256U << 10) /* a file may keep this much until far over the budget */

/* Staged partial blocks must be merged again by the commit, so scattered writes skip staging. */
static bool prefers_commit_locked(const struct file *f, const struct batch *b)
{
    return !batch_is_withheld(f->batches[0]) && !batch_is_withheld(b) &&
           !inode_is_gone(f->entry.inode) && batch_is_scattered(b);
}

static bool fills_stage(const struct batch *b)
{
    return b != NULL && b->room_len == 0 && b->unstaged.memory >= STAGE_LEN;
}

void throttle_note_data_locked(struct file *f, struct batch *b)
{
    if ((fills_stage(b) || batch_completes_stripe(b)) && !prefers_commit_locked(f, b))
        (void)stage_add_locked(f->fs, f, b); /* otherwise the data stays in memory */
}

/* True if the file's last commit or stage has failed, and a later one may succeed. */
static bool is_stuck_locked(const struct file *f)
{
    struct err why;

    return failure_is_temporary(failure_error_locked(f)) ||
           failure_is_temporary(stages_error_locked(f, &why));
}

static bool is_over_limit_locked(const struct file *f)
{
    static const size_t limits[] = {[DIRTY_WITHIN_BUDGET] = DIRTY_FILE_MAX,
                                    [DIRTY_OVER_BUDGET] = DIRTY_FILE_MIN,
                                    [DIRTY_FAR_OVER_BUDGET] = 1};
    enum dirty_level level = writeback_level(f->fs->writeback, MEMORY_DIRTY);

    if (level != DIRTY_WITHIN_BUDGET && is_stuck_locked(f))
        level = writeback_level(f->fs->writeback, MEMORY_DIRTY_STUCK);
    return f->wb.memory >= limits[level];
}

static bool is_exhausted(const struct writeback *wb)
{
    return writeback_level(wb, MEMORY_DIRTY_STUCK) == DIRTY_FAR_OVER_BUDGET;
}

/* A file with a quorum normally frees its memory again, unless something else fails its commits. */
static bool must_wait_locked(const struct file *f)
{
    const struct writeback *wb = f->fs->writeback;

    return f->wb.memory == 0 && is_exhausted(wb) &&
           (!file_has_quorum(f) || writeback_is_at_ceiling(wb));
}

/* A file without dirty memory is within any limit, so in an outage each could add a request. */
int file_await_memory(struct caller *who, struct file *f)
{
    const struct writeback *wb = f->fs->writeback;
    int err = 0;

    if (!is_exhausted(wb))
        return 0;
    file_lock(f);
    while (err == 0 && must_wait_locked(f)) {
        if (caller_age_us(who) / 1000 < writeback_timeout_ms(wb))
            err = file_wait(who, f);
        else if (file_has_quorum(f))
            err = err_set(&who->why, -ENOMEM, "no memory for unflushed data");
        else
            err = err_set(&who->why, -EHOSTDOWN, "no quorum, and no memory for unflushed data");
    }
    file_unlock(f);
    return err;
}

/* Stages all that is in memory, unless a commit has begun, and waits for that. */
static int stage_all(struct caller *who, struct file *f)
{
    int err = 0;

    file_lock(f);
    if (f->commit == NULL) {
        err = stages_start_all_locked(f);
        while (err == 0 && stages_active_locked(f, NULL))
            err = file_wait(who, f);
        if (err == 0)
            err = stages_error_locked(f, &who->why);
    }
    file_unlock(f);
    return err;
}

int throttle_writer(struct caller *who, struct file *f)
{
    int err = 0;

    file_lock(f);
    /* Only scattered writes leave this much unstaged. They wait for the previous commit. */
    if (fills_stage(file_top_locked(f)) && failure_error_locked(f) == 0) {
        while (err == 0 && f->state != FILE_IDLE)
            err = file_wait(who, f);
        writeback_start_locked(f->fs, f);
    }
    while (err == 0 && is_over_limit_locked(f)) {
        bool commits = prefers_commit_locked(f, f->batches[f->n_batches - 1]);

        if (f->commit != NULL || stages_active_locked(f, NULL)) {
            err = file_wait(who, f);
        } else {
            file_unlock(f);
            err = commits ? file_flush(who, f) : stage_all(who, f);
            file_lock(f);
        }
    }
    if (failure_is_temporary(err) && !caller_stopped(who) && !is_over_limit_locked(f))
        err = 0; /* being stuck has raised its limit */
    file_unlock(f);
    return err < 0 ? err : order_bound(who, f);
}
