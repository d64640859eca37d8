/* file.c - an open file: its lifetime, attributes and exclusive use. */
#include "fs/file/internal.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>

#define WAIT_STEP_US 100000u /* how soon a waiting caller notices that it was interrupted */

static struct file *file_new(void)
{
    struct file *f = calloc(1, sizeof(*f));

    if (f == NULL)
        return NULL;
    list_init(&f->entry.link);
    list_init(&f->handles);
    list_init(&f->stages);
    list_init(&f->wb.queue_link);
    pthread_mutex_init(&f->lock, NULL);
    pthread_cond_init(&f->changed, NULL);
    return f;
}

static void file_free(struct fs *fs, struct file *f)
{
    file_drop_batches_locked(fs, f, 0, f->n_batches);
    read_cache_evict(fs->read_cache, f);
    snapshot_unref(f->base.snapshot);
    pthread_cond_destroy(&f->changed);
    pthread_mutex_destroy(&f->lock);
    free(f);
}

int file_get(struct fs *fs, struct inode *in, struct file **out)
{
    struct file *f = inode_file(fs->inodes, in);

    if (f == NULL) {
        struct file *fresh = file_new();

        if (fresh == NULL)
            return -ENOMEM;
        f = inode_attach(fs->inodes, in, fresh);
        if (f != fresh)
            file_free(fs, fresh); /* another thread was first */
    }
    *out = f;
    return 0;
}

struct file *file_ref(struct fs *fs, struct file *f)
{
    return inode_file(fs->inodes, f->entry.inode);
}

void file_put(struct fs *fs, struct file *f)
{
    if (f != NULL && inode_detach(fs->inodes, f))
        file_free(fs, f);
}

struct inode *file_inode(const struct file *f)
{
    return f->entry.inode;
}

void file_drop_batches_locked(struct fs *fs, struct file *f, unsigned first, unsigned n)
{
    for (unsigned i = first; i < first + n; i++) {
        stages_cancel_locked(f, f->batches[i]);
        batch_free(f->batches[i]);
    }
    f->n_batches -= n;
    for (unsigned i = first; i < f->n_batches; i++)
        f->batches[i] = f->batches[i + n];
    if (f->n_batches == 0)
        f->unprivileged = false;
    writeback_update_locked(fs, f);
}

/* --- the view --- */

struct users file_users_locked(const struct file *f)
{
    struct users users = {0};

    for (struct list *l = f->handles.next; l != &f->handles; l = l->next) {
        const struct handle *h = container_of(l, struct handle, file_link);

        users.n_writers += h->mode.write;
        users.n_readers += h->mode.read;
        users.n_plain += !h->mode.write;
    }
    return users;
}

bool file_in_use_locked(const struct file *f)
{
    return !list_empty(&f->handles) || f->n_batches > 0;
}

bool file_is_local_locked(const struct file *f)
{
    for (unsigned i = 0; i < f->n_batches; i++) {
        if (f->batches[i]->kind == BATCH_REPLACE)
            return true;
    }
    return f->origin == ORIGIN_PENDING;
}

uint64_t file_size_locked(const struct file *f)
{
    uint64_t size = f->base.found.meta.size;

    for (unsigned i = 0; i < f->n_batches; i++)
        size = batch_size(f->batches[i], size);
    return size;
}

/* An upper bound while the file is dirty: tar does not read a file that has no blocks. */
static uint64_t data_len_locked(const struct file *f)
{
    const struct meta *base = &f->base.found.meta;
    uint64_t len = base->hole_len <= base->size ? base->size - base->hole_len : base->size;

    for (unsigned i = 0; i < f->n_batches; i++)
        len = MIN(len, f->batches[i]->keep) + f->batches[i]->filled;
    return len;
}

uint64_t file_shown_ino_locked(const struct file *f)
{
    return f->meta.ino == f->ino_alias.stored ? f->ino_alias.shown : f->meta.ino;
}

struct meta file_meta_locked(const struct file *f)
{
    struct meta m = f->meta;

    m.size = file_size_locked(f);
    m.hole_len = m.size - MIN(m.size, data_len_locked(f));
    m.generation = f->base.found.meta.generation;
    m.value_id = f->base.found.meta.value_id;
    return m;
}

static bool is_fresh_locked(const struct file *f)
{
    return f->origin != ORIGIN_STORED && f->n_batches > 0;
}

struct file_status file_status(struct file *f)
{
    struct file_status s = {0};

    if (f == NULL)
        return s;
    pthread_mutex_lock(&f->lock);
    s.in_use = file_in_use_locked(f);
    s.dirty = f->n_batches > 0;
    s.blank = s.dirty && batch_is_blank(f->batches[f->n_batches - 1]);
    s.pending = f->origin == ORIGIN_PENDING;
    s.fresh = is_fresh_locked(f);
    s.queued = s.dirty && f->batches[0]->policy == BATCH_QUEUED;
    s.n_writers = file_users_locked(f).n_writers;
    s.last_err = s.dirty ? f->failure.err : 0;
    s.meta = file_meta_locked(f);
    s.shown_ino = file_shown_ino_locked(f);
    pthread_mutex_unlock(&f->lock);
    return s;
}

/* --- attributes --- */

int file_change_fresh(struct caller *who, struct file *f, const struct attr_change *ch, bool *done)
{
    int err;

    pthread_mutex_lock(&f->lock);
    err = is_fresh_locked(f) ? file_wait_idle_locked(who, f) : 0;
    *done = err == 0 && is_fresh_locked(f);
    if (*done) {
        meta_apply(&f->meta, ch, attr_now_ns());
        attr_change_add(&f->asked, ch);
        if (ch->set & CHANGE_MODE)
            f->unprivileged = false; /* the mode was set after those writes */
    }
    pthread_mutex_unlock(&f->lock);
    return err;
}

void file_set_meta(struct file *f, const struct attr_change *ch, const struct meta *m,
                   struct ballot prev, struct ballot next)
{
    pthread_mutex_lock(&f->lock);
    if (meta_same_file(&f->meta, m) || file_is_local_locked(f)) {
        int64_t written_ns = f->meta.mtime_ns;

        f->meta = *m;
        if (f->n_batches > 0 && !(ch->set & CHANGE_MTIME))
            f->meta.mtime_ns = written_ns;
        if (ch->set & CHANGE_MODE)
            f->unprivileged = false;
    }
    if (!ballot_is_none(prev) && ballot_cmp(prev, f->base.found.version) == 0) {
        f->base.found.version = next;
        f->base.found.meta = *m;
    }
    pthread_mutex_unlock(&f->lock);
}

/* --- exclusive use --- */

int file_wait_locked(struct caller *who, struct file *f)
{
    struct timespec until = clock_after_us(WAIT_STEP_US);

    if (caller_stopped(who))
        return -EINTR;
    pthread_cond_clockwait(&f->changed, &f->lock, CLOCK_MONOTONIC, &until);
    return 0;
}

int file_wait_idle_locked(struct caller *who, struct file *f)
{
    int err = 0;

    while (err == 0 && f->state != FILE_IDLE)
        err = file_wait_locked(who, f);
    return err;
}

int file_hold(struct caller *who, struct file *f)
{
    int err;

    pthread_mutex_lock(&f->lock);
    err = file_wait_idle_locked(who, f);
    if (err == 0)
        f->state = FILE_HELD;
    pthread_mutex_unlock(&f->lock);
    return err;
}

void file_unhold(struct file *f)
{
    pthread_mutex_lock(&f->lock);
    f->state = FILE_IDLE;
    pthread_cond_broadcast(&f->changed);
    pthread_mutex_unlock(&f->lock);
}
