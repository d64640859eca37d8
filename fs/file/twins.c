/*
 * twins.c - shows the data of a failed flush under all names of its file.
 *
 * A file that another mount has renamed or linked may have several inodes here, its *twins*. The
 * data stays with one of them, and reaches the others only through the cluster.
 */
#include "fs/file/internal.h"

static bool keeps_data_locked(const struct file *f)
{
    return f->n_batches > 0 && (failure_error_locked(f) < 0 || file_n_queued_locked(f) > 0);
}

/* A writer is refused while a twin keeps data, because no reader could see the data of both. */
int twins_flush_kept(struct fs *fs, struct caller *who, const struct handle *h)
{
    const struct inode *in = h->file->entry.inode;
    bool adds_data = h->mode.write && !h->mode.truncate;
    uint64_t after = 0;
    int err = 0;

    for (struct file *f; err == 0 && (f = inode_twin_file(fs->inodes, in, after)) != NULL;) {
        after = f->entry.inode->id;
        pthread_mutex_lock(&f->lock);
        if (keeps_data_locked(f))
            err = adds_data ? file_flush_locked(fs, who, f) : file_retry_flush_locked(fs, who, f);
        pthread_mutex_unlock(&f->lock);
        file_put(fs, f);
        if (!failure_is_temporary(err)) /* its own writers hear of that */
            err = 0;
    }
    return err;
}

/* A restored copy of a file has its number too. */
static bool have_same_key(struct fs *fs, struct inode *a, struct inode *b)
{
    struct buf x = {0}, y = {0};
    bool is_same = inode_key(fs->inodes, a, &x) == 0 && inode_key(fs->inodes, b, &y) == 0 &&
                   span_eq(buf_span(&x), buf_span(&y));

    buf_fini(&x);
    buf_fini(&y);
    return is_same;
}

/* Returns a referenced, refreshed twin that still keeps data; or NULL. */
static struct file *find_keeper(struct fs *fs, struct caller *who, struct inode *in)
{
    const struct read_args args = {.want_value = true};
    uint64_t after = 0;

    for (struct file *f; (f = inode_twin_file(fs->inodes, in, after)) != NULL; file_put(fs, f)) {
        bool keeps;

        after = f->entry.inode->id;
        pthread_mutex_lock(&f->lock);
        keeps = keeps_data_locked(f) &&
                base_refresh_locked(who, f, REACH_HANDLE, args, ADVANCE_UNLESS_PINNED) == 0;
        pthread_mutex_unlock(&f->lock);
        if (keeps && have_same_key(fs, in, f->entry.inode))
            return f;
    }
    return NULL;
}

void twins_pass_reader(struct fs *fs, struct caller *who, struct handle *h)
{
    struct file *own = h->file, *keeper = find_keeper(fs, who, own->entry.inode);

    if (keeper == NULL || file_status(own).dirty) {
        file_put(fs, keeper);
        return;
    }
    (void)file_close(fs, who, h);
    h->file = keeper;
    h->page_use = PAGES_BYPASS;
    h->reopened_id = own->entry.inode->id;
    pthread_mutex_lock(&keeper->lock);
    list_insert(&keeper->handles, &h->file_link);
    pthread_mutex_unlock(&keeper->lock);
    file_put(fs, own);
}
