/*
 * order.c - with write-behind, changes reach the cache of keys in the order in which they are made.
 *
 * Written data waits in its open file. So each change first commits the other dirty files, which
 * takes no request. The cache then holds a prefix of the mount's changes at any moment, and can end
 * a batch whenever it likes.
 */
#include "fs/file/internal.h"

/* A file that a rival has deleted will never be stored, and must not hold the others up. */
static int commit_in_order(struct fs *fs, struct caller *who, uint64_t id)
{
    struct inode *in = inode_get(fs->inodes, id);
    struct file *f = in != NULL ? inode_file(fs->inodes, in) : NULL;
    int err = 0;

    if (f != NULL) {
        pthread_mutex_lock(&f->lock);
        if (!inode_is_gone(in))
            err = file_flush_locked(fs, who, f);
        writeback_update_locked(fs, f);
        pthread_mutex_unlock(&f->lock);
    }
    file_put(fs, f);
    inode_put(fs->inodes, in);
    return err == -ESTALE || err == -ENOLCK ? 0 : err;
}

int file_order(struct fs *fs, struct caller *who, const struct inode *changed)
{
    struct buf ids = {0};
    int err = fs->write_behind ? writeback_list_dirty(fs->writeback, changed, &ids) : 0;

    for (struct cursor c = cursor_of(buf_span(&ids)); err == 0 && cursor_left(&c) > 0;)
        err = commit_in_order(fs, who, cursor_u64(&c));
    buf_fini(&ids);
    return err;
}

int fs_barrier(struct fs *fs, struct caller *who, enum barrier_kind kind)
{
    int err = file_order(fs, who, NULL);

    return err < 0 ? err : cluster_barrier(fs->cluster, kind, who->waiter, &who->why);
}
