/*
 * twins.c - keeps the inodes of one file consistent.
 *
 * A file that another mount has renamed or linked may have several inodes here, its *twins*. Dirty
 * data reaches the others only through the cluster. So one twin at a time is the *writer*, and the
 * next one flushes it first. Writes are thus stored in order, and if a flush fails, one view has
 * all of the data, which new readers get.
 */
#include "fs/file/internal.h"

/* A restored copy has the number of its original. Of real twins, only one keeps its name. */
static bool is_copy(const struct file *a, const struct file *b)
{
    return inode_is_named(a->entry.inode) && inode_is_named(b->entry.inode);
}

/* Splits neither a long append nor an atomic overwrite. Unlocks. */
static int flush_for_twin_locked(struct caller *who, struct file *f)
{
    int err = 0;

    f->n_twins_waiting++;
    while (err == 0 && writeback_awaits_piece_locked(f))
        err = file_wait_locked(who, f);
    if (err == 0 && f->n_batches > 0 && f->batches[f->n_batches - 1]->policy != BATCH_WITHHELD)
        err = file_flush_locked(f->fs, who, f);
    f->n_twins_waiting--;
    pthread_cond_broadcast(&f->changed);
    return failure_is_temporary(err) ? err : 0; /* its own handles report any other error */
}

static int take_over(struct caller *who, struct file *f, struct file *writer)
{
    int err;

    pthread_mutex_lock(&writer->lock);
    err = flush_for_twin_locked(who, writer);
    if (!error_is_outage(err) && is_copy(f, writer)) { /* the flush has checked its name */
        f->entry.is_writer = true;
        err = 0;
    } else if (err == 0) {
        writer->entry.is_writer = false;
    }
    pthread_mutex_unlock(&writer->lock);
    return err;
}

int twins_become_writer_locked(struct caller *who, struct file *f)
{
    int err = 0;

    while (err == 0 && !inode_is_gone(f->entry.inode)) {
        struct file *writer;

        if (f->n_twins_waiting > 0 && !writeback_awaits_piece_locked(f)) {
            err = file_wait_locked(who, f);
            continue;
        }
        if (f->entry.is_writer || (writer = inode_claim_writer(f->fs->inodes, f)) == NULL)
            break;
        pthread_mutex_unlock(&f->lock);
        err = take_over(who, f, writer);
        file_put(f->fs, writer);
        pthread_mutex_lock(&f->lock);
    }
    /* An overwrite needs no earlier data, and may be what frees a full disk. */
    return err == -ENOSPC && file_is_replacing_locked(f) ? 0 : err;
}

static bool keeps_data_locked(const struct file *f)
{
    return f->n_batches > 0 && (failure_error_locked(f) < 0 || file_n_queued_locked(f) > 0);
}

/* A handle that reads and writes cannot get a twin's view, so it needs the flush to succeed. */
int twins_flush_kept(struct fs *fs, struct caller *who, const struct handle *h)
{
    const struct inode *in = h->file->entry.inode;
    bool updates = h->mode.read && h->mode.write && !h->mode.truncate;
    uint64_t after = 0;
    int err = 0;

    for (struct file *f; err == 0 && (f = inode_twin_file(fs->inodes, in, after)) != NULL;) {
        after = f->entry.inode->id;
        pthread_mutex_lock(&f->lock);
        if (keeps_data_locked(f))
            err = updates ? file_flush_locked(fs, who, f) : file_retry_flush_locked(fs, who, f);
        pthread_mutex_unlock(&f->lock);
        if (!failure_is_temporary(err) || (!error_is_outage(err) && is_copy(f, h->file)))
            err = 0;
        file_put(fs, f);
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
