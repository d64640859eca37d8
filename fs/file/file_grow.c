/*
 * file_grow.c - follows an open file that another mount appends to, so that a reader at its end
 * gets the new data (`tail -f`).
 *
 * An open file normally stays at the version at which it was opened, so that nobody reads half of
 * one version and half of another. But a version that only continues this one leaves everything
 * true that was read so far, so the view may move on to it. To find out, compare the bytes before
 * the end: all of them in a small file, the last part in a large one.
 */
#include "fs/file/file.h"

#include <errno.h>
#include <string.h>

#include "common/base/limits.h"
#include "fs/core/core.h"

#define COMPARED_MAX (64u << 10)

/* True if the newest version has the bytes `end` where the view ends, at `size`, and more behind
 * them. *out: that version; left alone if the cluster could not be asked. */
static bool goes_on(struct fs *fs, struct caller *who, struct span key, uint64_t size,
                    struct value end, struct found *out)
{
    uint64_t from = (size > 0 ? size - 1 : 0) / CHUNK_SIZE * CHUNK_SIZE, at;
    struct read_args args = {.key = key, .want_value = true, .offset = from, .length = CHUNK_SIZE};
    struct read_result res = {0};
    bool yes = false;

    if (core_read(fs, who, &args, &res) == 0) {
        at = size - end.len - res.value_offset;
        yes = record_is_live(&res.rec.rec) && res.rec.rec.size > size &&
              res.value_offset <= size - end.len && at + end.len <= res.value.len &&
              (end.len == 0 || memcmp(res.value.data + at, end.data, end.len) == 0);
        out->meta = meta_of_record(&fs->defaults, &res.rec.rec, false);
        out->version = res.rec.rec.version;
    }
    read_result_fini(&res);
    return yes;
}

/* Moves the view on to exactly this version: a still newer one may not continue it any more. */
static void move_on(struct fs *fs, struct caller *who, struct file *f, struct span key,
                    uint64_t gen, bool loaded, const struct found *to)
{
    struct read_args args = {
        .key = key, .want_value = true, .length = CHUNK_SIZE, .pin = to->version};
    struct read_result res = {0};

    if (!loaded || core_read(fs, who, &args, &res) == 0)
        file_install(fs, f, gen, to, &res.value, loaded);
    read_result_fini(&res);
}

void file_grow(struct fs *fs, struct caller *who, struct file *f, uint64_t wanted)
{
    struct value end = {0};
    struct buf key = {0};
    struct found to = {0};
    struct ballot compared; /* the newest version that this one was compared with */
    uint64_t size, in_chunk, gen;
    size_t n;
    bool may_grow, loaded;
    int err = 0;

    pthread_mutex_lock(&f->lock);
    size = file_size_locked(f);
    loaded = f->loaded;
    gen = f->gen;
    compared = ballot_max(f->version, f->unlike);
    may_grow = wanted > size && !file_is_dirty_locked(f) && !ballot_is_none(f->version);
    pthread_mutex_unlock(&f->lock);
    if (!may_grow || inode_key(fs->inodes, f->entry.inode, &key) < 0 ||
        !follow_is_behind(fs->follow, f->entry.inode, buf_span(&key), compared)) {
        buf_fini(&key);
        return;
    }
    in_chunk = size > 0 ? (size - 1) % CHUNK_SIZE + 1 : 0;
    n = in_chunk < COMPARED_MAX ? in_chunk : COMPARED_MAX;
    if (n > 0)
        err = file_read(fs, who, f, size - n, n, &end);
    if (err == -ESTALE) /* this version is gone, so that nothing can be compared with it */
        to.version = follow_told(fs->follow, f->entry.inode, buf_span(&key));
    if (err == 0 && end.len == n && goes_on(fs, who, buf_span(&key), size, end, &to)) {
        move_on(fs, who, f, buf_span(&key), gen, loaded, &to);
    } else {
        pthread_mutex_lock(&f->lock);
        f->unlike = ballot_max(f->unlike, to.version);
        pthread_mutex_unlock(&f->lock);
    }
    value_fini(&end);
    buf_fini(&key);
}
