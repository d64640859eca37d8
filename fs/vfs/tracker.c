/*
 * tracker.c - each thread is a *lane*. Directories have their own, so that files do not wait for a
 * move. Files share several, so that they do not wait for one whose refresh is slow.
 */
#include "fs/vfs/tracker.h"

#include <stdlib.h>

#include "common/base/text.h"
#include "fs/base/parallel.h"
#include "fs/file/file.h"
#include "fs/vfs/place.h"

#define FILE_PAUSE_US 200000u /* bounds the reads of a file that others keep changing */
#define POLL_TICK_US 200000u

enum { N_FILE_LANES = 4, LANE_DIRS = N_FILE_LANES, LANE_POLLS, N_LANES };

struct lane {
    struct tracker *tracker;
    pthread_t thread;
    bool started;
    struct caller *who; /* of the work under way */
};

struct tracker {
    struct fs *fs;
    struct callers *callers;
    pthread_mutex_t lock; /* guards all below; innermost but for the callers' */
    pthread_cond_t changed;
    struct lane lanes[N_LANES];
    struct buf ids[INODE_DIR + 1]; /* of the waiting inodes, as u64; by enum inode_kind */
    uint64_t files_due_us;         /* monotonic: no round of files begins earlier */
    enum { TRACKER_RUNS, TRACKER_PAUSED, TRACKER_STOPS } state;
};

/* Without memory, the next call on the inode does the work. */
static void enqueue(void *arg, uint64_t id, enum inode_kind kind)
{
    struct tracker *t = arg;

    pthread_mutex_lock(&t->lock);
    buf_u64(&t->ids[kind], id);
    pthread_cond_broadcast(&t->changed);
    pthread_mutex_unlock(&t->lock);
}

void tracker_revoke_replaced_name(struct fs *fs, struct file *f)
{
    struct inode *in = file_inode(f);
    bool is_blind = false, is_alias = kernel_keeps_alias(fs->inodes, in);

    if (!(is_alias || kernel_trusts_name(fs->inodes, in->id)) || !file_has_preimage(f, in))
        return;
    pthread_mutex_lock(&fs->open_lock);
    for (struct list *l = fs->open_files.next; l != &fs->open_files; l = l->next) {
        const struct handle *h = container_of(l, struct handle, link);

        is_blind |= handle_inode(h) == in && h->opener == 0;
    }
    pthread_mutex_unlock(&fs->open_lock);
    if (is_blind && is_alias) /* as its next lookup would; that revokes the outdated name */
        inode_part(fs->inodes, in);
    else if (is_blind)
        kernel_expire_name(fs->inodes, in);
}

static void track(struct fs *fs, struct caller *who, struct inode *in)
{
    struct file *f;

    in->is_tracked = false;
    if (atomic_exchange(&in->is_being_tracked, true)) { /* it must not take a second lane */
        inode_track(fs->inodes, in);
        return;
    }
    f = inode_file(fs->inodes, in);
    if (in->kind == INODE_DIR)
        place_track(fs, who, in);
    else if (f != NULL && (!file_follow(fs, who, f) || caller_stopped(who)))
        inode_track(fs->inodes, in);
    if (kernel_keeps_alias(fs->inodes, in)) /* after a failure, the next call by path checks it */
        (void)bound_check_outdated(fs, who, in);
    if (f != NULL)
        tracker_revoke_replaced_name(fs, f);
    file_put(fs, f);
    in->is_being_tracked = false;
}

/* Releases the lock for one piece of work, until end_work(). False: the tracker stops instead. */
static bool begin_work_locked(struct lane *lane, struct caller *who)
{
    struct tracker *t = lane->tracker;

    while (t->state == TRACKER_PAUSED)
        pthread_cond_wait(&t->changed, &t->lock);
    if (t->state == TRACKER_STOPS)
        return false;
    caller_begin(t->callers, CALL_NONE, 0, 0, 0, who);
    who->is_passive = true;
    lane->who = who;
    pthread_mutex_unlock(&t->lock);
    return true;
}

static void end_work(struct lane *lane, struct caller *who)
{
    pthread_mutex_lock(&lane->tracker->lock);
    lane->who = NULL;
    caller_end(who);
}

struct round {
    struct fs *fs;
    struct span ids;
};

static int track_nth(void *arg, struct caller *who, size_t index)
{
    const struct round *r = arg;
    struct cursor c = cursor_of(text_from(r->ids, index * sizeof(uint64_t)));
    struct inode *in = inode_get(r->fs->inodes, cursor_u64(&c));

    if (in != NULL)
        track(r->fs, who, in);
    inode_put(r->fs->inodes, in);
    return 0;
}

static void track_locked(struct lane *lane, struct span ids)
{
    struct round round = {lane->tracker->fs, ids};
    struct caller who;

    if (!begin_work_locked(lane, &who))
        return;
    (void)parallel_run(&who, ids.len / sizeof(uint64_t), track_nth, &round);
    end_work(lane, &who);
}

static void sleep_locked(struct tracker *t, struct timespec until)
{
    while (t->state != TRACKER_STOPS &&
           pthread_cond_clockwait(&t->changed, &t->lock, CLOCK_MONOTONIC, &until) == 0)
        continue;
}

static void *run_polls(void *arg)
{
    struct lane *lane = arg;
    struct tracker *t = lane->tracker;
    struct caller who;

    pthread_mutex_lock(&t->lock);
    while (begin_work_locked(lane, &who)) {
        files_poll_unreported(t->fs, &who);
        end_work(lane, &who);
        sleep_locked(t, clock_after_us(POLL_TICK_US));
    }
    pthread_mutex_unlock(&t->lock);
    return NULL;
}

static void *run(void *arg)
{
    struct lane *lane = arg;
    struct tracker *t = lane->tracker;
    enum inode_kind kind = lane == &t->lanes[LANE_DIRS] ? INODE_DIR : INODE_FILE;

    pthread_mutex_lock(&t->lock);
    while (t->state != TRACKER_STOPS) {
        struct buf ids = t->ids[kind];
        /* Directories go one by one, since the move of one takes those below it along. */
        size_t step = kind == INODE_FILE ? ids.len : sizeof(uint64_t);
        uint64_t now_us = clock_now_us();

        if (ids.len == 0) {
            pthread_cond_wait(&t->changed, &t->lock);
        } else if (kind == INODE_FILE && now_us < t->files_due_us) {
            sleep_locked(t, clock_after_us(t->files_due_us - now_us));
        } else {
            t->ids[kind] = (struct buf){0};
            if (kind == INODE_FILE)
                t->files_due_us = now_us + FILE_PAUSE_US;
            for (size_t at = 0; at < ids.len; at += step)
                track_locked(lane, span_of(ids.data + at, step));
            buf_fini(&ids);
        }
    }
    pthread_mutex_unlock(&t->lock);
    return NULL;
}

int tracker_start(struct fs *fs, struct callers *callers, struct tracker **out)
{
    struct tracker *t = malloc(sizeof(*t));
    int err = 0;

    if (t == NULL)
        return -ENOMEM;
    *t = (struct tracker){.fs = fs, .callers = callers};
    pthread_mutex_init(&t->lock, NULL);
    pthread_cond_init(&t->changed, NULL);
    for (struct lane *lane = t->lanes; lane < t->lanes + N_LANES && err == 0; lane++) {
        lane->tracker = t;
        err = -pthread_create(&lane->thread, NULL, lane == &t->lanes[LANE_POLLS] ? run_polls : run,
                              lane);
        lane->started = err == 0;
        if (err == 0)
            pthread_setname_np(lane->thread, "tracker");
    }
    if (err < 0) {
        tracker_stop(t);
        return err;
    }
    cache_set_tracker(fs->inodes, enqueue, t);
    *out = t;
    return 0;
}

bool tracker_pause(struct tracker *t)
{
    bool is_idle = true;

    pthread_mutex_lock(&t->lock);
    t->state = TRACKER_PAUSED;
    for (struct lane *lane = t->lanes; lane < t->lanes + N_LANES; lane++) {
        if (lane->who != NULL && lane != &t->lanes[LANE_DIRS]) /* a read is repeated later */
            caller_stop(lane->who);
        is_idle &= lane->who == NULL;
    }
    pthread_mutex_unlock(&t->lock);
    return is_idle;
}

void tracker_resume(struct tracker *t)
{
    pthread_mutex_lock(&t->lock);
    t->state = TRACKER_RUNS;
    pthread_cond_broadcast(&t->changed);
    pthread_mutex_unlock(&t->lock);
}

void tracker_stop(struct tracker *t)
{
    if (t == NULL)
        return;
    cache_set_tracker(t->fs->inodes, NULL, NULL);
    for (struct lane *lane = t->lanes; lane < t->lanes + N_LANES; lane++) {
        pthread_mutex_lock(&t->lock);
        t->state = TRACKER_STOPS;
        if (lane->who != NULL)
            caller_stop(lane->who);
        pthread_cond_broadcast(&t->changed);
        pthread_mutex_unlock(&t->lock);
        if (lane->started)
            pthread_join(lane->thread, NULL);
    }
    buf_fini(&t->ids[INODE_FILE]);
    buf_fini(&t->ids[INODE_DIR]);
    pthread_cond_destroy(&t->changed);
    pthread_mutex_destroy(&t->lock);
    free(t);
}
