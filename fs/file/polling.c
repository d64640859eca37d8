/*
 * polling.c - asks the nodes about open files while no change feed reports their changes.
 *
 * Cached pages and mappings send no request, so any file with a reader may be in use. A poll reads
 * only the record. If that names other bytes, the tracker follows them as it would after a report.
 * A poll that fails changes nothing, so readers keep their pages through an outage.
 */
#include "fs/file/internal.h"

#define POLL_PERIOD_US 1000000U
#define POLL_OUTAGE_MS 500U /* how long a poll may delay the next ones while keys lack a quorum */

/* A running program keeps its version in any case. */
static bool has_follower_locked(const struct file *f)
{
    for (struct list *l = f->handles.next; l != &f->handles; l = l->next) {
        const struct handle *h = container_of(l, struct handle, file_link);

        if (h->mode.read && !h->mode.exec && preimage_of_locked(f, handle_inode(h)) == NULL)
            return true;
    }
    return false;
}

/* A dirty file catches up with its next commit. */
static bool is_due_locked(const struct file *f)
{
    struct inode *in = f->entry.inode;
    struct found now;

    return clock_now_us() >= f->asked_us + POLL_PERIOD_US && f->state == FILE_IDLE &&
           f->n_batches == 0 && file_fatal_error(f) == 0 && !inode_is_gone(in) &&
           has_follower_locked(f) &&
           (inode_recall(f->fs->inodes, in, VALID_CACHED, 0, &now) != ATTRS_VALID ||
            base_is_behind_locked(f, &now));
}

static bool is_due(void *arg, struct file *f)
{
    (void)arg;
    return file_test(f, is_due_locked) && file_has_quorum(f);
}

static bool is_behind_locked(const struct file *f)
{
    struct found now = inode_attrs(f->fs->inodes, f->entry.inode);

    return base_is_behind_locked(f, &now);
}

static int ask(void *arg, struct caller *helper, struct file *f)
{
    struct read_result res = {0};
    struct found found;

    (void)arg;
    file_lock(f);
    f->asked_us = clock_now_us();
    file_unlock(f);
    caller_limit_outage(helper, POLL_OUTAGE_MS);
    (void)bound_read(f->fs, helper, f->entry.inode, REACH_HANDLE, (struct read_args){0}, &res,
                     &found);
    read_result_fini(&res);
    if (file_test(f, is_behind_locked))
        inode_track(f->fs->inodes, f->entry.inode);
    return 0;
}

void files_poll_unreported(struct fs *fs, struct caller *who)
{
    if (!cache_is_live(fs->inodes))
        (void)files_run_parallel(who, file_list(fs, NULL), (struct file_job){is_due, ask, NULL});
}
