/*
 * lock.c - a file's lock, and who may change its record. Only file_unlock() and file_wait() release
 * the lock.
 *
 * The cluster may call back before a request returns. So commits and stages are only prepared under
 * the lock, and whoever releases it sends them.
 */
#include "fs/file/internal.h"

#include "common/base/transition.h"

static const unsigned transitions[] = {
    [FILE_IDLE] = TO(FILE_HELD) | TO(FILE_DRAINING),
    [FILE_HELD] = TO(FILE_IDLE),
    [FILE_DRAINING] = TO(FILE_PREPARED) | TO(FILE_IDLE),
    [FILE_PREPARED] = TO(FILE_COMMITTING),
    [FILE_COMMITTING] = TO(FILE_IDLE),
};

void file_enter_locked(struct file *f, enum file_state next)
{
    f->n_holds += f->state == FILE_HELD;
    TRANSITION(transitions, f->state, next);
    if (next == FILE_IDLE)
        pthread_cond_broadcast(&f->changed);
}

/* --- releasing --- */

void file_unlock(struct file *f)
{
    struct commit *commit = f->state == FILE_PREPARED ? f->commit : NULL;
    struct stage *stages = stages_take_prepared_locked(f);

    if (commit != NULL)
        file_enter_locked(f, FILE_COMMITTING);
    if (checks_invariants)
        file_check_locked(f);
    pthread_mutex_unlock(&f->lock);
    stages_send(stages);
    if (commit != NULL)
        commit_send(commit);
}

int file_wait(struct caller *who, struct file *f)
{
    if (f->state == FILE_PREPARED || stages_are_prepared_locked(f)) {
        file_unlock(f);
        file_lock(f);
        return 0;
    }
    if (caller_stopped(who))
        return -EINTR;
    if (checks_invariants)
        file_check_locked(f);
    caller_wait_step(&f->changed, &f->lock);
    return 0;
}

/* --- acquiring --- */

void file_lock(struct file *f)
{
    pthread_mutex_lock(&f->lock);
}

int file_lock_idle(struct caller *who, struct file *f)
{
    int err = 0;

    file_lock(f);
    while (err == 0 && f->state != FILE_IDLE)
        err = file_wait(who, f);
    return err;
}

bool file_test(struct file *f, bool (*test_locked)(const struct file *f))
{
    bool holds;

    file_lock(f);
    holds = test_locked(f);
    file_unlock(f);
    return holds;
}

/* --- holding --- */

int file_hold(struct caller *who, struct file *f)
{
    int err = file_lock_idle(who, f);

    if (err == 0)
        file_enter_locked(f, FILE_HELD);
    file_unlock(f);
    return err;
}

void file_unhold(struct file *f)
{
    file_lock(f);
    file_enter_locked(f, FILE_IDLE);
    file_unlock(f);
}

int file_await_holder(struct caller *who, struct file *f)
{
    bool was_held;
    int err = 0;

    file_lock(f);
    was_held = f->state == FILE_HELD;
    while (err == 0 && f->state == FILE_HELD)
        err = file_wait(who, f);
    file_unlock(f);
    return err < 0 ? err : was_held;
}
