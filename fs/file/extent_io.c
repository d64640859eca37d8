/* extent_io.c - gets the bytes and holes of extents from their sources. */
#include "fs/file/extent_io.h"

#include <string.h>
#include <sys/param.h>

#include "fs/core/core.h"

/* Reads a non-empty prefix of a range. */
static int read_prefix(struct fs *fs, struct caller *who, struct reader reader,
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
    if (!pinned_bytes(range->source, &bytes))
        return read_cache_read(fs->read_cache, who, reader.owner, reader.readahead, range, out);
    *out = value_slice(bytes, range->source_offset, range->length);
    return 0;
}

/* Copies only if the bytes are in several pieces. */
int extents_read(struct fs *fs, struct caller *who, struct reader reader, const struct extents *map,
                 struct value *out)
{
    uint64_t start = map->n > 0 ? map->at[0].offset : 0;
    uint64_t end = map->n > 0 ? extent_end(&map->at[map->n - 1]) : 0;
    struct blob *all = NULL;

    for (uint64_t off = start; off < end;) {
        struct extent rest = extent_clip(map->at[extents_search(map, off)], off, end);
        struct value piece = {0};
        int err = read_prefix(fs, who, reader, &rest, &piece);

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

int extent_seek(struct fs *fs, struct caller *who, const struct extent *range, bool hole,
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
    if (pinned_bytes(range->source, &bytes)) {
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
