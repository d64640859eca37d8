/*
 * handover.c - finds a moment at which no call is under way, and saves the mount's state.
 *
 * A call under way may wait for the kernel, which in turn waits for a request that is no longer
 * read. So each pause is short, and the mount serves again before the next attempt.
 */
#include "fs/process/handover.h"

#include "fs/cache/saved_inodes.h"
#include "fs/core/dirtime.h"
#include "fs/file/saved_files.h"

#define LIMIT_US 5000000U
#define FIRST_PAUSE_US 100000U /* the pause grows by this much after each timeout */
#define LOCK_GRACE_US 10000U   /* for lock requests that are about to be decided */
#define STEP_US 500U
#define RETRY_US 5000U

static void sleep_us(uint64_t us)
{
    struct timespec until = clock_after_us(us);

    (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
}

/* -EBUSY: the obstacle may soon go away by itself. */
static int find_obstacle(struct fs *fs, struct err *why)
{
    if (cluster_wait_ready(fs->cluster, 0, why) < 0)
        return -EHOSTDOWN;
    if (fs->gate.state == GATE_WAITING || fs->gate.state == GATE_REFUSED)
        return err_set(why, -EBUSY, "the mount has not joined its cluster yet");
    if (fs->is_stopping)
        return err_set(why, -ENOTCONN, "the mount is stopping");
    return files_check_hand_over(fs, why);
}

static int blame_call(struct callers *callers, struct err *why)
{
    struct call_info oldest;

    if (callers_list(callers, &oldest, 1) == 0 || oldest.call == CALL_NONE)
        return err_set(why, -EBUSY, "background work is waiting for the kernel or the cluster");
    return err_set(why, -EBUSY, "a %s call by process %d has not finished", call_name(oldest.call),
                   oldest.pid);
}

/* Waits until the mount is idle. Lock waits are stopped, and repeated later (pump_requeue()). */
static int quiesce(struct mount *m, struct tracker *tracker, uint64_t limit_us, struct err *why)
{
    uint64_t begun_us = clock_now_us();

    for (; clock_now_us() < begun_us + limit_us; sleep_us(STEP_US)) {
        if (!tracker_pause(tracker) || !pump_pause(m->pump))
            continue;
        if (clock_now_us() >= begun_us + LOCK_GRACE_US)
            callers_stop_threadless(m->callers);
        if (callers_list(m->callers, NULL, 0) == 0 && locks_are_idle(m->locks) &&
            notifier_pause(m->notifier))
            return 0;
    }
    return blame_call(m->callers, why);
}

static int save_open_objects(struct mount *m, struct err *why)
{
    struct fs *fs = m->fs;
    struct caller who;
    int err;

    caller_begin(m->callers, CALL_NONE, 0, 0, 0, &who);
    caller_limit_to_timeout(&who);
    err = open_table_hand_over(m->opened, &who);
    if (err == 0) {
        dirtimes_store_all(fs, &who);
        err = caller_result(&who, files_hand_over(fs, &who));
    }
    caller_end(&who);
    if (err < 0)
        return err_set(why, err, "%s", who.why.msg[0] != '\0' ? who.why.msg : strerror(-err));
    if (cluster_cache_status(fs->cluster, NULL, NULL).n_conflicts > fs->n_synced_conflicts)
        return err_set(why, -ESTALE, "there were write conflicts; run kvfs --sync to report them");
    return 0;
}

static int save_final_state(struct mount *m, struct err *why)
{
    struct state_slot slot = {0};
    struct buf record = {0};
    int err = save_open_objects(m, why);

    if (err == 0) /* its flushes may have met an overwrite */
        err = files_check_hand_over(m->fs, why);
    if (err < 0)
        return err;
    if (!locks_export(m->locks, &record))
        return err_set(why, -EBUSY, "data that was written under a lock is not stored yet");
    inodes_save_all(fs_inodes(m->fs));
    state_put(m->fs->state, &slot, STATE_HAND_OVER, &record);
    if (!state_table_make_read_only(m->fs->state))
        return err_set(why, -ENOMEM, "the state table is incomplete, because memory ran out");
    (void)notifier_leave(m->notifier);
    return 0;
}

static int attempt(struct mount *m, struct tracker *tracker, uint64_t limit_us, struct err *why)
{
    int err = quiesce(m, tracker, limit_us, why);

    if (err == 0)
        err = find_obstacle(m->fs, why);
    if (err == 0)
        err = save_final_state(m, why);
    if (err < 0) {
        notifier_resume(m->notifier);
        pump_resume(m->pump);
        tracker_resume(tracker);
    }
    return err;
}

int hand_over(struct mount *m, struct tracker *tracker, struct err *why)
{
    uint64_t until_us = clock_now_us() + LIMIT_US, limit_us = FIRST_PAUSE_US;

    for (;;) {
        uint64_t begun_us = clock_now_us(), took_us;
        int err = find_obstacle(m->fs, why);

        if (err == 0)
            err = attempt(m, tracker, limit_us, why);
        if (err != -EBUSY || clock_now_us() >= until_us || pump_has_exited(m->pump))
            return err;
        took_us = clock_now_us() - begun_us;
        if (took_us >= limit_us)
            limit_us += FIRST_PAUSE_US;
        sleep_us(RETRY_US + took_us / 2);
    }
}
