/*
 * catch_up.c - brings an open file up to date for a new holder of a lock.
 *
 * A lock *doubts* each open file for which the change feed does not vouch. Such a file answers no
 * read and no stat until it has caught up, so the lock need not wait for that to succeed.
 */
#include "fs/file/internal.h"

bool file_is_behind(struct fs *fs, const struct handle *h)
{
    struct file *f = h->file;
    struct found now;
    bool outdated, behind;

    file_lock(f);
    outdated = inode_recall(fs->inodes, f->entry.inode, 0, 0, &now) == ATTRS_OUTDATED;
    behind = preimage_of_locked(f, handle_inode(h)) != NULL ||
             (file_users_locked(f).n_readers > 0 &&
              kernel_pages(fs->inodes, f->entry.inode).are_stale) ||
             (f->n_batches == 0 && !inode_is_gone(f->entry.inode) &&
              (outdated || base_is_behind_locked(f, &now)));
    file_unlock(f);
    return behind;
}

static bool is_doubted(const struct file *f)
{
    return f->doubts.n_resolved != f->doubts.n_raised;
}

bool file_doubt(struct file *f)
{
    struct inode_table *inodes = f->fs->inodes;
    struct inode *in = f->entry.inode;
    struct users users;
    struct found now;
    bool may_show_old;

    file_lock(f);
    users = file_users_locked(f);
    if ((!list_empty(&f->handles) || f->n_opening > 0) && !inode_is_gone(in) &&
        (inode_recall(inodes, in, VALID_CACHED, 0, &now) != ATTRS_VALID ||
         base_is_behind_locked(f, &now)))
        f->doubts.n_raised++;
    /* A running program keeps its version in any case. */
    may_show_old =
        users.n_readers > users.n_programs && (is_doubted(f) || kernel_pages(inodes, in).are_stale);
    file_unlock(f);
    return may_show_old;
}

/* True if the base cannot advance before a commit. A new file may exist elsewhere by now. */
static bool needs_commit_locked(const struct file *f)
{
    if (f->n_batches == 0)
        return false;
    return batch_is_immutable(f->batches[0]) ||
           (file_is_local_locked(f) && f->batches[f->n_batches - 1]->kind != BATCH_REPLACE);
}

static int advance(struct caller *who, struct file *f, enum lock_role role)
{
    uint64_t n_raised = f->doubts.n_raised;
    bool commits = file_test(f, needs_commit_locked);
    int err;

    /* An overwrite hides all that others have stored, and a flush would publish it unfinished. */
    if (commits && role == COMPANION_FILE)
        commits = !file_test(f, file_is_replacing_locked);
    err = commits ? file_flush(who, f) : 0;
    /* On full disks, data that is kept in another file than the locked one stays on top of it. */
    if (err == -ENOSPC && role == COMPANION_FILE)
        err = f->entry.inode->state == INODE_NEW ? file_join_if_created(f->fs, who, f) : 0;
    if (err == 0 && !file_test(f, file_is_local_locked))
        err = base_refresh(who, f, REACH_HANDLE, (struct read_args){0});
    /* A file that has left the token's prefix is as good as gone. */
    if (err == -ENOENT || err == -ESTALE || (err == -EACCES && role == COMPANION_FILE))
        err = 0;
    file_lock(f);
    if (err == 0 && n_raised > f->doubts.n_resolved)
        f->doubts.n_resolved = n_raised;
    file_unlock(f);
    return err;
}

int file_resolve_doubt(struct caller *who, struct file *f)
{
    return is_doubted(f) ? advance(who, f, COMPANION_FILE) : 0;
}

int file_catch_up(struct caller *who, struct file *f, enum lock_role role)
{
    int err = role == LOCKED_FILE ? advance(who, f, role) : file_resolve_doubt(who, f);
    struct fs *fs = f->fs;
    struct meta view;

    if (err < 0 && role == COMPANION_FILE) { /* reads of cached pages would not ask */
        file_lock(f);
        kernel_pages_changed(fs->inodes, f->entry.inode, 0);
        file_unlock(f);
    }
    (void)file_sync_kernel(fs, who, f, SYNC_SIZE, &view);
    /* Programs that delete or rename their lock file compare stat with fstat next. */
    if (!inode_is_named(f->entry.inode))
        kernel_await_names(fs->inodes);
    return err;
}

void file_end_preimage(struct caller *who, const struct handle *h)
{
    struct meta view;

    if (!file_has_preimage(h->file, handle_inode(h)))
        return;
    preimage_end_for_lock(h->file, handle_inode(h));
    (void)file_sync_kernel(h->file->fs, who, h->file, SYNC_SIZE, &view);
}
