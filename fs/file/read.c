/* read.c - reads the view: maps a range to immutable sources, then reads those without the lock. */
#include "fs/file/internal.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>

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
    range->source = f->base.snapshot;
    range->source_offset = range->offset;
    return range->source != NULL;
}

/* Maps [off, off + len), up to the end of the file and to n_max extents. -ESTALE: load the base. */
static int map_locked(const struct file *f, uint64_t off, uint64_t len, size_t n_max,
                      struct extents *out)
{
    uint64_t end = MIN(file_size_locked(f), off + len);
    int err = 0;

    while (err == 0 && off < end && out->n < n_max) {
        struct extent range = {.offset = off, .length = end - off};

        err = resolve_locked(f, &range) ? extents_put(out, range) : -ESTALE;
        off += range.length;
    }
    return err;
}

/* Gets a usable base in place of `failed`, which is referenced or NULL. Unlocks. */
static int reload_locked(struct caller *who, struct file *f, const struct snapshot *failed)
{
    int err = file_wait_idle_locked(who, f);

    if (err == 0 && f->base.snapshot == failed)
        err = base_refresh_locked(who, f, REACH_HANDLE, (struct read_args){.want_value = true},
                                  ADVANCE_UNLESS_PINNED);
    if (err == 0 && failed != NULL && f->base.snapshot == failed)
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
        snapshot_ref(out->source);
    }
    extents_fini(&map);
    return err;
}

/* Reads a non-empty prefix of a range. */
static int read_prefix(struct fs *fs, struct caller *who, struct handle *h,
                       const struct extent *range, struct value *out)
{
    struct value bytes;

    if (range->source == NULL) {
        struct blob *zeros = blob_new(range->length);

        if (zeros == NULL)
            return -ENOMEM;
        *out = (struct value){zeros, memset(zeros->data, 0, zeros->len), zeros->len};
        return 0;
    }
    if (!snapshot_bytes(range->source, &bytes))
        return read_cache_read(fs->read_cache, who, h->file, &h->readahead, range, out);
    *out = value_slice(bytes, range->source_offset, range->length);
    return 0;
}

/* Reads adjacent extents. Copies only if their bytes are in several pieces. */
static int gather(struct fs *fs, struct caller *who, struct handle *h, const struct extents *map,
                  struct value *out)
{
    uint64_t start = map->at[0].offset, end = extent_end(&map->at[map->n - 1]);
    struct blob *all = NULL;

    for (uint64_t off = start; off < end;) {
        struct extent rest = extent_clip(map->at[extents_search(map, off)], off, end);
        struct value piece = {0};
        int err = read_prefix(fs, who, h, &rest, &piece);

        if (err == 0 && piece.len == end - start) {
            *out = piece;
            return 0;
        }
        if (all == NULL)
            all = blob_new(end - start);
        if (err < 0 || all == NULL) {
            value_fini(&piece);
            blob_unref(all);
            return err < 0 ? err : -ENOMEM;
        }
        memcpy(all->data + (off - start), piece.data, piece.len);
        off += piece.len;
        value_fini(&piece);
    }
    *out = (struct value){all, all != NULL ? all->data : NULL, end - start};
    return 0;
}

static int read_locked(struct fs *fs, struct caller *who, struct handle *h, uint64_t off,
                       size_t len, struct value *out)
{
    struct extents map = {0};
    int err = map_locked(h->file, off, len, SIZE_MAX, &map);

    pthread_mutex_unlock(&h->file->lock);
    if (err == 0 && map.n > 0)
        err = gather(fs, who, h, &map, out);
    else if (err == 0)
        *out = (struct value){0};
    extents_fini(&map);
    pthread_mutex_lock(&h->file->lock);
    return err;
}

int file_read(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, size_t len,
              struct value *out)
{
    struct file *f = h->file;
    int err = -ESTALE, reload_err = 0;

    pthread_mutex_lock(&f->lock);
    if (tail_count_read_locked(h, off + len))
        (void)file_poll_locked(who, f, REACH_HANDLE);
    for (unsigned i = 0; err == -ESTALE && reload_err == 0 && i < READ_TRIES_MAX; i++) {
        struct snapshot *base = snapshot_ref(f->base.snapshot);

        err = read_locked(fs, who, h, off, len, out);
        if (err == -ESTALE)
            reload_err = reload_locked(who, f, base);
        snapshot_unref(base);
    }
    pthread_mutex_unlock(&f->lock);
    return reload_err < 0 ? reload_err : err;
}

/* Returns the offset of the next hole or data, or `end`. Whole blocks of zeros are holes. */
static uint64_t seek_in_bytes(struct value bytes, uint64_t at, uint64_t end, bool hole)
{
    while (at < end) {
        uint64_t start = at - at % BLOCK_LEN_MAX;
        const uint8_t *block = bytes.data + start;
        bool zeros = start + BLOCK_LEN_MAX <= bytes.len && block[0] == 0 &&
                     memcmp(block, block + 1, BLOCK_LEN_MAX - 1) == 0;

        if (zeros == hole)
            return at;
        at = start + BLOCK_LEN_MAX;
    }
    return end;
}

/* Counts the bytes of the range that precede its first hole, or its first data. */
static int seek_in(struct fs *fs, struct caller *who, const struct extent *range, bool hole,
                   uint64_t *out)
{
    struct fetch_args args = {.from = range->source,
                              .what = hole ? FETCH_NEXT_HOLE : FETCH_NEXT_DATA,
                              .offset = range->source_offset};
    struct fetch_result res = {0};
    struct value bytes;
    int err;

    if (range->source == NULL) {
        *out = hole ? 0 : range->length;
        return 0;
    }
    if (snapshot_bytes(range->source, &bytes)) {
        *out = seek_in_bytes(bytes, args.offset, args.offset + range->length, hole) - args.offset;
        return 0;
    }
    err = cluster_fetch(fs->cluster, &args, who->waiter, &res);
    if (err == 0)
        *out = MIN(res.found - range->source_offset, range->length);
    else
        who->why = res.why;
    fetch_result_fini(&res);
    return err;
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
        err = seek_in(fs, who, &range, hole, &skipped);
        snapshot_unref(range.source);
        if (err < 0)
            return err;
        at += skipped;
    } while (range.length > 0 && skipped == range.length);
    if (range.length == 0 && (!hole || at == off)) /* the end of the file counts as a hole */
        return -ENXIO;
    *out = at;
    return 0;
}
