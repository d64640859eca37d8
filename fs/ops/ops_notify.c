/*
 * ops_notify.c - tells the kernel which cached attributes of directories no longer hold, and has it
 * look again at names that became something else (revisit.h).
 *
 * A notification can take a while, because the kernel waits for anyone who is just evicting the
 * inode. So a thread sends them, from a bounded queue. If that overflows, the kernel is told to
 * forget the attributes of all directories.
 */
#include "fs/ops/ops.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>

#include "fs/base/subtree.h"

#define QUEUE_MAX 4096u

struct notifier {
    struct fuse_session *session;
    struct fs *fs;
    struct revisit *revisit;
    pthread_t thread;
    bool started;
    pthread_mutex_t lock; /* guards all below */
    pthread_cond_t changed;
    uint64_t queue[QUEUE_MAX]; /* inode ids */
    unsigned head, n;
    bool all; /* once the queue is empty: forget the attributes of all directories */
    bool stopping;
};

static void forget(void *arg, uint64_t id)
{
    struct notifier *n = arg;

    pthread_mutex_lock(&n->lock);
    if (n->all || (n->n > 0 && n->queue[(n->head + n->n - 1) % QUEUE_MAX] == id)) {
        pthread_mutex_unlock(&n->lock); /* the kernel will be told anyway */
        return;
    }
    if (n->n < QUEUE_MAX) {
        n->queue[(n->head + n->n) % QUEUE_MAX] = id;
        n->n++;
    } else {
        n->all = true;
    }
    pthread_cond_signal(&n->changed);
    pthread_mutex_unlock(&n->lock);
}

static void look_again(void *arg, struct span key)
{
    struct notifier *n = arg;
    struct span relative = subtree_relative(fs_subdir(n->fs), key);

    if (relative.len > 0)
        revisit_add(n->revisit, relative);
}

static void forget_all(void *arg)
{
    struct notifier *n = arg;

    pthread_mutex_lock(&n->lock);
    n->all = true;
    pthread_cond_signal(&n->changed);
    pthread_mutex_unlock(&n->lock);
}

static void forget_now(struct notifier *n, fuse_ino_t ino)
{
    (void)fuse_lowlevel_notify_inval_inode(n->session, ino, -1, 0); /* attributes only */
}

static bool is_stopping(struct notifier *n)
{
    bool stopping;

    pthread_mutex_lock(&n->lock);
    stopping = n->stopping;
    pthread_mutex_unlock(&n->lock);
    return stopping;
}

static void tell_all(struct notifier *n)
{
    uint64_t *ids;
    size_t n_ids;

    if (fs_dir_ids(n->fs, &ids, &n_ids) < 0)
        return; /* the timeouts will end it */
    for (size_t i = 0; i < n_ids && !is_stopping(n); i++)
        forget_now(n, ids[i]);
    free(ids);
}

static void *run(void *arg)
{
    struct notifier *n = arg;

    pthread_mutex_lock(&n->lock);
    while (!n->stopping) {
        if (n->n > 0) {
            uint64_t id = n->queue[n->head];

            n->head = (n->head + 1) % QUEUE_MAX;
            n->n--;
            pthread_mutex_unlock(&n->lock);
            forget_now(n, id);
            pthread_mutex_lock(&n->lock);
        } else if (n->all) {
            n->all = false;
            pthread_mutex_unlock(&n->lock);
            tell_all(n);
            pthread_mutex_lock(&n->lock);
        } else {
            pthread_cond_wait(&n->changed, &n->lock);
        }
    }
    pthread_mutex_unlock(&n->lock);
    return NULL;
}

int notifier_new(struct fuse_session *session, struct revisit *revisit, struct fs *fs,
                 struct notifier **out)
{
    struct notifier *n = calloc(1, sizeof(*n));
    int err;

    if (n == NULL)
        return -ENOMEM;
    n->session = session;
    n->revisit = revisit;
    n->fs = fs;
    pthread_mutex_init(&n->lock, NULL);
    pthread_cond_init(&n->changed, NULL);
    err = -pthread_create(&n->thread, NULL, run, n);
    if (err < 0) {
        notifier_free(n);
        return err;
    }
    n->started = true;
    pthread_setname_np(n->thread, "notify");
    follow_set_kernel(fs_follow(fs), &(struct follow_kernel){.forget = forget,
                                                             .look_again = look_again,
                                                             .forget_all = forget_all,
                                                             .arg = n});
    *out = n;
    return 0;
}

void notifier_stop(struct notifier *n)
{
    if (n == NULL || !n->started)
        return;
    pthread_mutex_lock(&n->lock);
    n->stopping = true;
    pthread_cond_signal(&n->changed);
    pthread_mutex_unlock(&n->lock);
    pthread_join(n->thread, NULL);
    n->started = false;
}

void notifier_free(struct notifier *n)
{
    if (n == NULL)
        return;
    notifier_stop(n);
    pthread_cond_destroy(&n->changed);
    pthread_mutex_destroy(&n->lock);
    free(n);
}
