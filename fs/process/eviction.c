/* eviction.c - the mount can store nothing more, so the process exits without waiting for calls. */
#include "fs/process/eviction.h"

#include <unistd.h>

#include "common/base/log.h"
#include "fs/process/options.h"

#define REPORT_LIMIT_US 1000000U /* a file may be locked by a thread that waits for the kernel */

struct last_report {
    struct fs *fs;
    pthread_mutex_t lock;
    pthread_cond_t ended;
    bool has_ended;
};

static void *report_losses(void *arg)
{
    struct last_report *r = arg;

    fs_report_unstored(r->fs, -ENOLCK, "another mount has taken over the tree");
    pthread_mutex_lock(&r->lock);
    r->has_ended = true;
    pthread_cond_signal(&r->ended);
    pthread_mutex_unlock(&r->lock);
    return NULL;
}

static void await_report(struct last_report *r)
{
    struct timespec until = clock_after_us(REPORT_LIMIT_US);
    int err = 0;

    pthread_mutex_lock(&r->lock);
    while (!r->has_ended && err == 0)
        err = pthread_cond_clockwait(&r->ended, &r->lock, CLOCK_MONOTONIC, &until);
    pthread_mutex_unlock(&r->lock);
}

void evict(struct mount *m)
{
    /* It outlasts the reporter, since this function never returns. */
    struct last_report r = {
        .fs = m->fs, .lock = PTHREAD_MUTEX_INITIALIZER, .ended = PTHREAD_COND_INITIALIZER};
    pthread_t reporter;

    log_event(EVENT_TREE_LOST, "mountpoint=%s effect=\"the mount ends\"", log_text(m->path));
    if (pthread_create(&reporter, NULL, report_losses, &r) == 0) {
        pthread_detach(reporter);
        await_report(&r);
    }
    _exit(EXIT_FAIL); /* the watchdog or the supervisor then aborts the connection */
}
