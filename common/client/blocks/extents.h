/* extents.h - a map of byte ranges to their sources. Not locked; never blocks. */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_EXTENTS_H
#define KVFS_COMMON_CLIENT_BLOCKS_EXTENTS_H

#include "common/client/blocks/pinned.h"

/* Sorted and disjoint, as a patch needs them. Each references its source. {0} is empty. */
struct extents {
    struct extent *at;
    size_t n, cap;
};

static inline uint64_t extent_end(const struct extent *e)
{
    return e->offset + e->length;
}

/* Returns the part of e within [from, to), which must overlap it. The source is borrowed. */
struct extent extent_clip(struct extent e, uint64_t from, uint64_t to);
/* Returns the bytes that storing it takes: none if it is a hole, or shares its source's blocks. */
uint64_t extent_upload_len(const struct extent *e);

void extents_fini(struct extents *map);
/* Returns the index of the first extent that ends after `offset`, or map->n. */
size_t extents_search(const struct extents *map, uint64_t offset);
/* Makes room for n extents, of which a put takes up to two. 0 or -ENOMEM. */
int extents_reserve(struct extents *map, size_t n);
/* Maps a non-empty range, replacing what it overlaps. 0, or -ENOMEM with the map unchanged. */
int extents_put(struct extents *map, struct extent e);
void extents_truncate(struct extents *map, uint64_t size);
void extents_drop_before(struct extents *map, uint64_t offset);
/*
 * Redirects the ranges that still map as they do in `old` to `copy`, which has their bytes at the
 * same offsets. 0 or -ENOMEM; the map describes the same bytes either way.
 */
int extents_redirect(struct extents *map, const struct extents *old, struct pinned *copy);

#endif
