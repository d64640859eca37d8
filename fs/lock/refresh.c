/*
 * refresh.c - lets a new holder of a lock see all that the previous one has written.
 *
 * Nothing tells which files a holder will read, so a lock refreshes the whole mount: its names, its
 * attributes and all open files. The open files besides the locked one are its *companions*.
 */
#include "fs/lock/internal.h"

#include "common/base/hash.h"
#include "fs/lock/feed_barrier.h"

/* In lookups. A database that uses only its own few files between locks rarely pays it. */
#define FEED_BARRIER_PRICE 32U
#define COMPANION_OUTAGE_MS 500U /* how long a lock waits for companions while keys lack a quorum */

static bool has_read_companion(struct lock_call *call)
{
    struct fs *fs = call->locks->fs;
    bool has = false;

    pthread_mutex_lock(&fs->open_lock);
    for (struct list *l = fs->open_files.next; !has && l != &fs->open_files; l = l->next) {
        const struct handle *h = container_of(l, struct handle, link);

        has = h->file != call->handle->file && h->mode.read && !h->mode.exec;
    }
    pthread_mutex_unlock(&fs->open_lock);
    return has;
}

/* The previous holder's changes may still be on their way through the change feed. */
static void refresh_metadata(struct lock_call *call)
{
    struct locks *ls = call->locks;
    struct fs *fs = ls->fs;

    if (cache_is_live(fs->inodes) &&
        (has_read_companion(call) || budget_spend_credit(fs->inodes, FEED_BARRIER_PRICE)) &&
        feed_barrier(fs->cluster, ls->opts.client)) {
        fs->n_lock_keeps++;
        return;
    }
    core_invalidate_caches(fs);
    budget_clear_credit(fs->inodes);
    fs->n_lock_drops++;
}

/* Makes the kernel ask for the attributes of all files. Each grant costs this once. */
static int expire_attrs(struct fs *fs)
{
    uint64_t now_us = clock_now_us();
    struct inode *in;
    int err = 0;

    while (err == 0 && (in = kernel_oldest_grant(fs->inodes, now_us)) != NULL) {
        err = file_expire_attrs(fs, in);
        inode_put(fs->inodes, in);
    }
    return err;
}

struct companions {
    const struct file *locked;
    uint64_t begun_us;
};

static bool doubt_companion(void *arg, struct file *f)
{
    return f != ((const struct companions *)arg)->locked && file_doubt(f);
}

/* A companion may have nothing to do with the lock, so its failure is left to its next read. */
static int catch_up_companion(void *arg, struct caller *helper, struct file *f)
{
    helper->begun_us = ((const struct companions *)arg)->begun_us;
    caller_limit_outage(helper, COMPANION_OUTAGE_MS);
    (void)file_catch_up(helper, f, COMPANION_FILE);
    return 0;
}

/* A new holder must not read changes that will never be stored, in whichever file it opens. */
static int discard_revoked(struct lock_call *call)
{
    struct locks *ls = call->locks;
    struct file_list all;
    int err;

    if (ls->clean_term == call->request.term)
        return 0;
    all = file_list(ls->fs, NULL);
    err = all.err;
    for (struct file *f; (f = file_next(&all)) != NULL;) {
        if (err == 0)
            err = file_discard_revoked(&call->who, f);
    }
    if (err == 0)
        ls->clean_term = call->request.term;
    return err;
}

/* A refresh holds until another mount has had the lock. Never 0. */
static uint64_t stamp_of(const struct lock_call *call)
{
    return hash_fmix64(call->request.epoch) | 1;
}

static int refresh_companions(struct lock_call *call)
{
    struct companions c = {call->handle->file, clock_now_us()};

    return files_run_parallel(&call->who, file_list(call->locks->fs, NULL),
                              (struct file_job){doubt_companion, catch_up_companion, &c});
}

int refresh_for_lock(struct lock_call *call)
{
    struct fs *fs = call->locks->fs;
    struct handle *h = call->handle;
    uint64_t stamp = stamp_of(call);
    int err = discard_revoked(call);

    caller_use_proxy(&call->who, h->proxy);
    if (err == 0)
        err = fs_barrier(fs, &call->who, BARRIER_DRAINS); /* others must find the locked file */
    refresh_metadata(call);
    if (err == 0)
        err = expire_attrs(fs);
    if (err == 0)
        err = file_catch_up(&call->who, h->file, LOCKED_FILE);
    if (err == 0)
        err = refresh_companions(call);
    if (err == 0)
        file_end_preimage(&call->who, h);
    if (err == 0)
        h->lock_stamp = stamp;
    return err;
}

bool refresh_is_needed(const struct lock_call *call)
{
    struct fs *fs = call->locks->fs;

    return call->handle->lock_stamp != stamp_of(call) || file_is_behind(fs, call->handle);
}
