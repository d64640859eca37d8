/* read.c - reads the view: maps a range to immutable sources, then reads those without the lock. */
#include "fs/file/internal.h"

#include <sys/param.h>

#include "fs/file/extent_io.h"

#define READ_TRIES_MAX 8u /* while the base expires under the reader, as it can in format 1 */

/*
 * Shortens a range within the view to a prefix with one source, and sets that (borrowed). False:
 * it is the base, which is not loaded.
 */
static bool resolve_locked(const struct file *f, struct extent *range)
{
    uint64_t below[BATCHES_MAX] = {f->base.found.meta.size};

    for (unsigned i = 1; i < f->n_batches; i++)
        below[i] = batch_size(f->batches[i - 1], below[i - 1]);
    for (unsigned i = f->n_batches; i > 0; i--) {
        if (batch_resolve(f->batches[i - 1], below[i - 1], range))
            return true;
    }
    range->source = f->base.pinned;
    range->source_offset = range->offset;
    pinned_resolve(range);
    return f->base.pinned != NULL;
}

/* Maps [off, off + len), up to the end of the file and to n_max extents. -ESTALE: load the base. */
static int map_locked(const struct file *f, uint64_t off, uint64_t len, size_t n_max,
                      struct extents *out)
{
    uint64_t end = MIN(file_size_locked(f), off + len);
    int err = f->fatal_err;

    while (err == 0 && off < end && out->n < n_max) {
        struct extent range = {.offset = off, .length = end - off};

        err = resolve_locked(f, &range) ? extents_put(out, range) : -ESTALE;
        off += range.length;
    }
    return err;
}

/* Gets a usable base in place of `failed`, which is referenced or NULL. Unlocks. */
static int reload_locked(struct caller *who, struct file *f, const struct pinned *failed)
{
    int err = f->fatal_err < 0 ? f->fatal_err : file_wait_idle_locked(who, f);

    if (err == 0 && f->base.pinned == failed)
        err = base_refresh_locked(who, f, REACH_HANDLE, (struct read_args){.want_value = true},
                                  ADVANCE_UNLESS_PINNED);
    if (err == 0 && failed != NULL && f->base.pinned == failed)
        return -ESTALE;
    return err == -ENOENT ? -ESTALE : err;
}

int file_map(struct caller *who, struct file *f, uint64_t off, uint64_t len, struct extent *out)
{
    struct extents map = {0};
    int err;

    pthread_mutex_lock(&f->lock);
    err = map_locked(f, off, len, 1, &map);
    if (err == -ESTALE) {
        err = reload_locked(who, f, NULL);
        if (err == 0)
            err = map_locked(f, off, len, 1, &map);
    }
    pthread_mutex_unlock(&f->lock);
    if (err == 0) {
        *out = map.n > 0 ? map.at[0] : (struct extent){.offset = off};
        pinned_ref(out->source);
    }
    extents_fini(&map);
    return err;
}

/* Considers the batches up to this serial. An overwrite gives all of its bytes their offsets. */
static bool has_unplaced_appends_locked(const struct file *f, uint64_t end, uint64_t serial)
{
    uint64_t below = f->base.found.meta.size;
    bool has = false;

    for (unsigned i = 0; i < f->n_batches; i++) {
        const struct batch *b = f->batches[i];

        if (b->kind == BATCH_REPLACE)
            return false;
        has |= b->kind == BATCH_APPEND && b->serial <= serial && !batch_is_blank(b) && end > below;
        below = batch_size(b, below);
    }
    return has;
}

/* The rest of a long append may have to wait for this read, which has locked its pages. */
static bool can_commit_locked(const struct file *f)
{
    return failure_error_locked(f) == 0 && f->batches[0]->policy != BATCH_WITHHELD &&
           !inode_is_gone(f->entry.inode) && !writeback_awaits_piece_locked(f);
}

/* Unlocks while it waits. */
static void place_appends_locked(struct caller *who, struct file *f, uint64_t end, uint64_t serial)
{
    int err = 0;

    while (err == 0 && has_unplaced_appends_locked(f, end, serial) && can_commit_locked(f)) {
        uint64_t committed = f->committed_serial;

        writeback_start_locked(f->fs, f);
        if (f->committed_serial == committed && failure_error_locked(f) == 0)
            err = file_wait_locked(who, f);
    }
}

void file_place_appends(struct caller *who, struct file *f, uint64_t end)
{
    pthread_mutex_lock(&f->lock);
    place_appends_locked(who, f, end, f->last_serial);
    pthread_mutex_unlock(&f->lock);
}

/* Each commit moves the end of the file towards `end`, so appenders cannot starve the reader. */
static void place_late_appends_locked(struct caller *who, struct file *f, uint64_t end)
{
    if (!has_unplaced_appends_locked(f, end, UINT64_MAX))
        return;
    place_appends_locked(who, f, end, UINT64_MAX);
    kernel_fills_pages(f->fs->inodes, f->entry.inode); /* they may have been dropped meanwhile */
}

static int read_locked(struct fs *fs, struct caller *who, struct handle *h, uint64_t off,
                       size_t len, struct value *out)
{
    struct extents map = {0};
    int err = map_locked(h->file, off, len, SIZE_MAX, &map);

    pthread_mutex_unlock(&h->file->lock);
    if (err == 0)
        err = extents_read(fs, who, (struct reader){h->file, &h->readahead}, &map, out);
    extents_fini(&map);
    pthread_mutex_lock(&h->file->lock);
    return err;
}

static int read_view(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, size_t len,
                     bool places_appends, struct value *out)
{
    struct file *f = h->file;
    int err = -ESTALE, reload_err = 0;

    pthread_mutex_lock(&f->lock);
    if (tail_count_read_locked(h, off + len))
        (void)file_poll_locked(who, f, REACH_HANDLE);
    for (unsigned i = 0; err == -ESTALE && reload_err == 0 && i < READ_TRIES_MAX; i++) {
        struct pinned *base;

        if (places_appends)
            place_late_appends_locked(who, f, off + len);
        base = pinned_ref(f->base.pinned);
        err = read_locked(fs, who, h, off, len, out);
        if (err == -ESTALE)
            reload_err = reload_locked(who, f, base);
        pinned_unref(base);
    }
    pthread_mutex_unlock(&f->lock);
    return reload_err < 0 ? reload_err : err;
}

int file_read(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, size_t len,
              struct value *out)
{
    return read_view(fs, who, h, off, len, false, out);
}

int file_read_placed(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, size_t len,
                     struct value *out)
{
    return read_view(fs, who, h, off, len, true, out);
}

int file_seek(struct fs *fs, struct caller *who, struct file *f, uint64_t off, bool hole,
              uint64_t *out)
{
    struct extent range = {0};
    uint64_t at = off, skipped = 0;

    do {
        int err = file_map(who, f, at, UINT64_MAX - at, &range);

        if (err < 0)
            return err;
        err = extent_seek(fs, who, &range, hole, &skipped);
        pinned_unref(range.source);
        if (err < 0)
            return err;
        at += skipped;
    } while (range.length > 0 && skipped == range.length);
    if (range.length == 0 && (!hole || at == off)) /* the end of the file counts as a hole */
        return -ENXIO;
    *out = at;
    return 0;
}
