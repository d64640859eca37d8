/* file_write.c - changes an open file: writes, truncates, extends, punches holes. */
#include "fs/file/file.h"

#include <errno.h>

#include "fs/core/core.h"

#define LOANS_STEP_MS 100
#define LOANS_PATIENCE_US 200000u

static void changed_locked(struct fs *fs, const struct caller *who, struct file *f)
{
    inode_drop_seen(fs->inodes, f->entry.inode);
    follow_mix_pages(fs->follow, f->entry.inode);
    f->gen++;
    f->meta.mtime_ns = f->meta.ctime_ns = attr_now_ns();
    if (!caller_keeps_privileges(who)) {
        f->meta.mode = attr_drop_privileges(f->meta.mode);
        f->unprivileged = true;
    }
}

void file_empty_locked(struct fs *fs, const struct caller *who, struct file *f)
{
    bool clean = !file_is_dirty_locked(f);

    file_drop_window_locked(f);
    content_fini(&f->base);
    f->loaded = true;
    content_fini(&f->tail);
    unsure_fini(&f->unsure);
    f->emptied = clean || f->emptied;
    f->whole = true;
    f->edits = f->lone = false;
    changed_locked(fs, who, f);
    f->emptied_gen = f->gen;
    follow_set_size(fs->follow, f->entry.inode, 0); /* it was the kernel that asked for it */
}

/* --- the base, to be changed ------------------------------------------------------------------ */

/* What a change took apart, to be put back if it fails. */
struct taken {
    bool spoils; /* a change that fails may have overwritten part of the base */
    uint64_t base_size;
    struct content tail;
    struct unsure unsure;
};

/* Moves the tail behind the loaded base, so that the view is one piece that can be changed
 * anywhere. */
static int unfold_locked(struct file *f, struct taken *out)
{
    int err;

    if (!f->whole) /* fresh without a version: created here, replaced at once */
        f->edits = !f->pending && (f->fresh || !ballot_is_none(f->version));
    if (content_size(&f->tail) == 0)
        return 0;
    out->base_size = content_size(&f->base);
    err = content_append(&f->base, &f->tail);
    if (err == 0) {
        content_move(&out->tail, &f->tail);
        out->unsure = f->unsure;
        f->unsure = (struct unsure){0};
    }
    return err;
}

/* A failed change may have overwritten part of its range in the temporary file. If the view counts
 * as the stored version, go back to that. */
static void drop_spoiled_locked(struct fs *fs, struct file *f)
{
    if (f->whole || f->base.spill == NULL || inode_is_gone(fs->inodes, f->entry.inode))
        return;
    file_set_base_locked(fs, f, f->version, content_size(&f->base), &(struct value){0});
    f->clock = 1; /* some of it may have been read */
}

/* Ends what unfold_locked() began. If nothing was changed, the tail is still an append: others may
 * have appended, too, and the view must not replace that. */
static void end_change_locked(struct fs *fs, const struct caller *who, struct file *f,
                              struct taken *t, bool changed)
{
    if (changed) {
        f->whole = true;
        f->emptied = false;
        changed_locked(fs, who, f);
    } else if (content_size(&t->tail) > 0) {
        (void)content_truncate(&f->base, t->base_size); /* removes only what was never lent */
        content_move(&f->tail, &t->tail);
        f->unsure = t->unsure;
        t->unsure = (struct unsure){0};
    }
    if (!changed && t->spoils)
        drop_spoiled_locked(fs, f);
    content_fini(&t->tail);
    unsure_fini(&t->unsure);
}

/* Waits briefly for lent bytes of the base to come back. */
static void wait_loans_locked(struct file *f)
{
    struct loans *l = content_loans(&f->base);

    pthread_mutex_unlock(&f->lock);
    loans_wait(l, LOANS_STEP_MS);
    loans_unref(l);
    pthread_mutex_lock(&f->lock);
}

/*
 * Loads the base and makes it ready to be changed from off on. end_change_locked() must follow.
 *
 * Bytes that are being stored out of a temporary file must not change, because their checksums have
 * gone out already. If a slow replica is still being sent them after the store has ended, wait only
 * a little longer; the change then copies the file.
 */
static int ready_locked(struct fs *fs, struct caller *who, struct file *f, uint64_t off,
                        struct taken *out)
{
    int err = file_load_locked(fs, who, f);
    uint64_t until_us = 0;

    while (err == 0 && off < content_lent(&f->base)) {
        uint64_t now_us = core_now_us();

        if (f->busy || until_us == 0)
            until_us = now_us + LOANS_PATIENCE_US;
        if (now_us >= until_us)
            break;
        if (caller_stopped(who))
            return -EINTR;
        wait_loans_locked(f);
        err = file_load_locked(fs, who, f);
    }
    if (err < 0)
        return err;
    out->spoils = off < content_size(&f->base);
    return unfold_locked(f, out);
}

/* --- writing ---------------------------------------------------------------------------------- */

static bool too_large(const struct fs *fs, uint64_t off, uint64_t len)
{
    return off > fs->max_value_size || len > fs->max_value_size - off;
}

int file_write(struct fs *fs, struct caller *who, struct file *f, uint64_t off, struct span data,
               bool append)
{
    struct taken t = {0};
    int err = 0;

    pthread_mutex_lock(&f->lock);
    if (append)
        off = file_size_locked(f);
    if (too_large(fs, off, data.len)) {
        err = -EFBIG;
    } else if (append) {
        struct content *end = f->whole ? &f->base : &f->tail;

        err = content_write(end, content_size(end), data);
        if (err == 0) {
            f->emptied = false;
            changed_locked(fs, who, f);
        }
    } else {
        err = ready_locked(fs, who, f, off, &t);
        if (err == 0)
            err = content_write(&f->base, off, data);
        end_change_locked(fs, who, f, &t, err == 0);
    }
    pthread_mutex_unlock(&f->lock);
    return err;
}

int file_truncate(struct fs *fs, struct caller *who, struct file *f, uint64_t size)
{
    struct taken t = {0};
    int err = 0;

    pthread_mutex_lock(&f->lock);
    if (size > fs->max_value_size) {
        err = -EFBIG;
    } else if (size == 0) {
        file_empty_locked(fs, who, f);
    } else {
        err = ready_locked(fs, who, f, size, &t);
        if (err == 0)
            err = content_truncate(&f->base, size);
        end_change_locked(fs, who, f, &t, err == 0);
    }
    pthread_mutex_unlock(&f->lock);
    return err;
}

int file_extend(struct fs *fs, struct caller *who, struct file *f, uint64_t size)
{
    struct taken t = {0};
    bool changes = false;
    int err = 0;

    pthread_mutex_lock(&f->lock);
    if (too_large(fs, size, 0))
        err = -EFBIG;
    else if (size > file_size_locked(f))
        err = ready_locked(fs, who, f, UINT64_MAX, &t);
    if (err == 0 && size > file_size_locked(f)) {
        err = content_truncate(&f->base, size);
        changes = err == 0;
    }
    end_change_locked(fs, who, f, &t, changes);
    pthread_mutex_unlock(&f->lock);
    return err;
}

int file_punch(struct fs *fs, struct caller *who, struct file *f, uint64_t off, uint64_t len)
{
    struct taken t = {0};
    bool changes = false;
    int err = 0;

    pthread_mutex_lock(&f->lock);
    if (off < file_size_locked(f) && len > 0)
        err = ready_locked(fs, who, f, off, &t);
    if (err == 0 && off < file_size_locked(f) && len > 0) {
        err = content_punch(&f->base, off, len);
        changes = err == 0;
    }
    end_change_locked(fs, who, f, &t, changes);
    pthread_mutex_unlock(&f->lock);
    return err;
}
