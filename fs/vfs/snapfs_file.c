/* snapfs_file.c - the open files of snapshots and the trash. */
#include "fs/vfs/snapfs_impl.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/param.h>

#include "common/host/budgets.h"
#include "fs/file/extent_io.h"

struct snapfs_file {
    struct fs *fs;
    struct extent all; /* references its source */
    struct readahead readahead;
};

int snapfs_open(struct snapfs *s, struct caller *who, uint64_t id, int flags,
                struct snapfs_file **out)
{
    struct read_args args = {.want_value = true};
    struct read_result res = {0};
    struct snapfs_file *f = NULL;
    struct stat st;
    int err = snapfs_getattr(s, id, &st);

    if ((flags & O_ACCMODE) != O_RDONLY || (flags & O_TRUNC))
        return -EROFS;
    if (err == 0 && st.st_size <= (off_t)INLINE_VALUE_MAX &&
        s->fs->base_memory < memory_budget(MEMORY_PREFETCH))
        args.length = INLINE_VALUE_MAX; /* which saves its reads a round trip */
    if (err == 0)
        err = snapfs_read_record(s, who, id, args, &res);
    if (err == 0 && (f = malloc(sizeof(*f))) == NULL)
        err = -ENOMEM;
    if (err == 0) {
        *f = (struct snapfs_file){s->fs, .all.length = res.rec.rec.size};
        f->all.source =
            res.value.len == f->all.length ? pinned_of_value(res.value) : pinned_ref(res.pinned);
        err = f->all.source != NULL ? 0 : -ENOMEM;
        s->fs->base_memory += pinned_memory(f->all.source);
    }
    read_result_fini(&res);
    if (err < 0)
        free(f);
    else
        *out = f;
    return err;
}

/* Returns the part of the range that is within the file. Its source is borrowed. */
static struct extent range_of(const struct snapfs_file *f, uint64_t off, uint64_t len)
{
    if (off >= f->all.length || len == 0)
        return (struct extent){0};
    return extent_clip(f->all, off, off + MIN(len, f->all.length - off));
}

int snapfs_read(struct snapfs_file *f, struct caller *who, uint64_t off, size_t len,
                struct value *out)
{
    struct extent range = range_of(f, off, len);
    struct extents map = {&range, .n = range.length > 0};

    return extents_read(f->fs, who, (struct reader){f, &f->readahead}, &map, out);
}

int snapfs_lseek(struct snapfs_file *f, struct caller *who, uint64_t off, bool hole, uint64_t *out)
{
    struct extent rest = range_of(f, off, UINT64_MAX);
    uint64_t skipped;
    int err = rest.length > 0 ? extent_seek(f->fs, who, &rest, hole, &skipped) : -ENXIO;

    if (err == 0 && !hole && skipped == rest.length)
        err = -ENXIO;
    if (err == 0)
        *out = off + skipped;
    return err;
}

int snapfs_copy_range(struct snapfs_file *from, struct caller *who, uint64_t from_off,
                      struct handle *to, uint64_t to_off, uint64_t len, uint64_t *done)
{
    struct extent range = range_of(from, from_off, len);

    *done = 0;
    return range.length > 0 ? fs_share_range(from->fs, who, range, to, to_off, done) : 0;
}

void snapfs_release(struct snapfs_file *f)
{
    read_cache_evict(f->fs->read_cache, f);
    f->fs->base_memory -= pinned_memory(f->all.source);
    pinned_unref(f->all.source);
    free(f);
}
