/* extent_io.h - reads extents, whose sources never change. Blocks; errors as in fetch_result. */
#ifndef KVFS_FS_FILE_EXTENT_IO_H
#define KVFS_FS_FILE_EXTENT_IO_H

#include "common/client/blocks/extents.h"
#include "fs/file/read_cache.h"

struct fs;

/* As for read_cache_read(). */
struct reader {
    const void *owner;
    struct readahead *readahead;
};

/* Reads adjacent extents. The caller owns *out. */
int extents_read(struct fs *fs, struct caller *who, struct reader reader, const struct extents *map,
                 struct value *out);
/* Counts the bytes of the range that precede its first hole, or its first data. */
int extent_seek(struct fs *fs, struct caller *who, const struct extent *range, bool hole,
                uint64_t *out);

#endif
