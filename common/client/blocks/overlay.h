/*
 * overlay.h - a patch resolved against the value it applies to: for each byte of the new value,
 * where it comes from. No I/O.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_OVERLAY_H
#define KVFS_COMMON_CLIENT_BLOCKS_OVERLAY_H

#include "common/client/blocks/extents.h"
#include "common/client/blocks/pinned_impl.h"

/* {0} is the empty value. */
struct overlay {
    uint64_t size;
    /* sorted and disjoint, with zeros between them; each owns a reference to its source */
    struct extent *extents;
    size_t n;
    struct block_ref base; /* root of the patched value, if that is a tree */
};

/* Returns where in its source the extent has the byte for this offset of the new value. */
static inline uint64_t extent_source_at(const struct extent *e, uint64_t offset)
{
    return e->source_offset + (offset - e->offset);
}

/* base may be NULL, or shorter than patch->keep. 0 or -ENOMEM. */
int overlay_init(struct overlay *l, const struct patch *patch, struct pinned *base);
void overlay_fini(struct overlay *l);
/* Returns the index of the first extent that ends after offset, or n. */
size_t overlay_find(const struct overlay *l, uint64_t offset);
/* Returns how many bytes come from sources of this kind. */
uint64_t overlay_bytes_from(const struct overlay *l, enum pinned_kind kind);
/* Joins an overlay whose sources are all local, in memory. The caller owns *out. 0 or -ENOMEM. */
int overlay_join(const struct overlay *l, struct value *out);
/* True if the two are known to describe the same value. */
bool overlay_same(const struct overlay *a, const struct overlay *b);
/*
 * Makes an overlay with the bytes of l that takes its large extents from `built`, the tree of an
 * `earlier` overlay, where that saves sending them again. built may be NULL. 0 or -ENOMEM.
 */
int overlay_reuse(const struct overlay *l, const struct overlay *earlier, struct pinned *built,
                  struct overlay *out);

#endif
