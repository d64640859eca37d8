/* tracker.c - calls place_track() for each directory that the inode table doubts. */
#include "fs/vfs/tracker.h"

#include <stdlib.h>

#include "fs/vfs/place.h"

struct tracker {
    struct fs *fs;
    struct callers *callers;
    pthread_t thread;
    pthread_mutex_t lock; /* guards all below; innermost but for the callers' */
    pthread_cond_t changed;
    struct buf ids;     /* of inodes, as u64 */
    struct caller *who; /* of the work under way */
    bool stopping;
};

/* Without memory, the next call in the directory does the work. */
static void enqueue(void *arg, uint64_t id)
{
    struct tracker *t = arg;

    pthread_mutex_lock(&t->lock);
    buf_u64(&t->ids, id);
    pthread_cond_signal(&t->changed);
    pthread_mutex_unlock(&t->lock);
}

static void track_locked(struct tracker *t, uint64_t id)
{
    struct inode *dir;
    struct caller who;

    caller_begin(t->callers, CALL_NONE, 0, 0, 0, &who);
    t->who = &who;
    pthread_mutex_unlock(&t->lock);
    dir = inode_get(t->fs->inodes, id);
    if (dir != NULL)
        (void)place_track(t->fs, &who, dir);
    inode_put(t->fs->inodes, dir);
    pthread_mutex_lock(&t->lock);
    t->who = NULL;
    caller_end(&who);
}

static void *run(void *arg)
{
    struct tracker *t = arg;

    pthread_mutex_lock(&t->lock);
    while (!t->stopping) {
        struct buf ids = t->ids;

        t->ids = (struct buf){0};
        if (ids.len == 0)
            pthread_cond_wait(&t->changed, &t->lock);
        for (struct cursor c = cursor_of(buf_span(&ids));
             cursor_left(&c) >= sizeof(uint64_t) && !t->stopping;)
            track_locked(t, cursor_u64(&c));
        buf_fini(&ids);
    }
    pthread_mutex_unlock(&t->lock);
    return NULL;
}

static void tracker_free(struct tracker *t)
{
    buf_fini(&t->ids);
    pthread_cond_destroy(&t->changed);
    pthread_mutex_destroy(&t->lock);
    free(t);
}

int tracker_start(struct fs *fs, struct callers *callers, struct tracker **out)
{
    struct tracker *t = malloc(sizeof(*t));
    int err;

    if (t == NULL)
        return -ENOMEM;
    *t = (struct tracker){.fs = fs, .callers = callers};
    pthread_mutex_init(&t->lock, NULL);
    pthread_cond_init(&t->changed, NULL);
    err = -pthread_create(&t->thread, NULL, run, t);
    if (err < 0) {
        tracker_free(t);
        return err;
    }
    pthread_setname_np(t->thread, "tracker");
    cache_set_tracker(fs->inodes, enqueue, t);
    *out = t;
    return 0;
}

void tracker_stop(struct tracker *t)
{
    if (t == NULL)
        return;
    cache_set_tracker(t->fs->inodes, NULL, NULL);
    pthread_mutex_lock(&t->lock);
    t->stopping = true;
    if (t->who != NULL)
        caller_stop(t->who);
    pthread_cond_signal(&t->changed);
    pthread_mutex_unlock(&t->lock);
    pthread_join(t->thread, NULL);
    tracker_free(t);
}
