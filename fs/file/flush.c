/*
 * flush.c - commits a file's batches for a caller that waits. Concurrent flushes share their
 * commits, and also a failure, or they would time out one after another.
 */
#include "fs/file/internal.h"

#include <sys/param.h>

#include "common/base/transition.h"

#define TIMEOUT_MIN_MS 100U

enum flush_state {
    FLUSH_BEHIND, /* a commit that began before it */
    FLUSH_WAITING,
    FLUSH_FAILED,
};

static const unsigned transitions[] = {
    [FLUSH_BEHIND] = TO(FLUSH_WAITING) | TO(FLUSH_FAILED),
    [FLUSH_WAITING] = TO(FLUSH_FAILED),
    [FLUSH_FAILED] = 0,
};

struct flush {
    struct list link; /* in the file's `flushes` */
    struct caller *who;
    uint64_t serial; /* of the last batch that it needs */
    uint64_t begun_us;
    enum flush_state state;
};

enum step { STEP_SUCCEED, STEP_FAIL, STEP_WAIT, STEP_AWAIT_MOVE, STEP_COMMIT };

static struct flush *flush_at(struct list *link)
{
    return container_of(link, struct flush, link);
}

static enum step next_step_locked(struct file *f, const struct flush *flush)
{
    failure_drop_blank_locked(f);
    if (flush->state == FLUSH_FAILED && failure_error_locked(f) < 0)
        return STEP_FAIL;
    /* A later truncation may have dropped the awaited batches, and then stands in for them. */
    if (f->n_batches == 0 || f->committed_serial >= flush->serial)
        return STEP_SUCCEED;
    if (f->state != FILE_IDLE)
        return STEP_WAIT;
    if (f->entry.inode->state == INODE_UNLINKED)
        return STEP_SUCCEED;
    if (fs_is_moving(f->fs, flush->who, f->entry.inode)) /* a commit now would stay behind */
        return STEP_AWAIT_MOVE;
    return append_delays_commit_locked(f) ? STEP_WAIT : STEP_COMMIT;
}

/* Time spent waiting for a background commit that failed counts against a flush's timeout. */
static uint32_t timeout_left_ms(const struct file *f, const struct flush *flush)
{
    uint64_t spent_ms = (clock_now_us() - flush->begun_us) / 1000;
    uint32_t timeout_ms = writeback_timeout_ms(f->fs->writeback);

    return spent_ms + TIMEOUT_MIN_MS > timeout_ms ? TIMEOUT_MIN_MS
                                                  : timeout_ms - (uint32_t)spent_ms;
}

static void commit_locked(struct file *f, const struct flush *flush)
{
    commit_start_locked(f, COMMIT_FLUSH, flush->who->call,
                        error_is_outage(failure_error_locked(f)) ? timeout_left_ms(f, flush) : 0);
}

void flushes_resume_locked(struct file *f)
{
    for (struct list *l = f->flushes.next; l != &f->flushes; l = l->next) {
        if (next_step_locked(f, flush_at(l)) == STEP_COMMIT)
            commit_locked(f, flush_at(l));
    }
}

void flushes_note_commit_locked(struct file *f, enum commit_cause cause)
{
    int err = cause == COMMIT_FLUSH ? failure_error_locked(f) : 0;
    /* The commit may have failed for an outage that was over before a later flush began. */
    bool may_be_over = error_is_outage(err) && file_has_quorum(f);

    for (struct list *l = f->flushes.next; l != &f->flushes; l = l->next) {
        struct flush *flush = flush_at(l);

        if (err < 0 && !(flush->state == FLUSH_BEHIND && may_be_over))
            TRANSITION(transitions, flush->state, FLUSH_FAILED);
        else if (flush->state == FLUSH_BEHIND)
            TRANSITION(transitions, flush->state, FLUSH_WAITING);
    }
}

static int await_move(struct caller *who, struct file *f)
{
    uint64_t n_ended = dir_moves_ended(&f->fs->moves);

    if (fs_is_moving(f->fs, who, f->entry.inode))
        dir_moves_wait_step(&f->fs->moves, n_ended);
    return caller_stopped(who) ? -EINTR : 0;
}

int file_flush_through(struct caller *who, struct file *f, uint64_t serial)
{
    struct flush flush = {.who = who, .begun_us = clock_now_us()};
    enum step step;
    int err = 0;

    spill_excess(f->fs);
    who->why.msg[0] = 0;
    file_lock(f);
    flush.serial = MIN(serial, f->last_serial);
    flush.state = f->commit != NULL ? FLUSH_BEHIND : FLUSH_WAITING;
    list_insert(&f->flushes, &flush.link);
    append_note_call_locked(who, f);
    while (err == 0 && (step = next_step_locked(f, &flush)) != STEP_SUCCEED) {
        if (step == STEP_FAIL) {
            err = failure_report_locked(who, f, flush.serial);
        } else if (step == STEP_COMMIT) {
            commit_locked(f, &flush);
        } else if (step == STEP_WAIT) {
            err = file_wait(who, f);
        } else {
            file_unlock(f);
            err = await_move(who, f);
            file_lock(f);
        }
    }
    list_remove(&flush.link);
    if (f->n_batches == 0)
        file_mature_locked(f);
    file_unlock(f);
    return err;
}

int file_flush(struct caller *who, struct file *f)
{
    return file_flush_through(who, f, UINT64_MAX);
}
