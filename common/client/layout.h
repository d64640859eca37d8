/*
 * layout.h - a patch resolved against the value that it applies to: for each byte of the new value,
 * where it comes from. No I/O.
 */
#ifndef KVFS_COMMON_CLIENT_LAYOUT_H
#define KVFS_COMMON_CLIENT_LAYOUT_H

#include "common/client/snapshot_impl.h"

/* {0} is the empty value. */
struct layout {
    uint64_t size;
    /* sorted and disjoint, with zeros between them; each owns a reference to its source */
    struct extent *extents;
    size_t n;
    struct block_ref base; /* root of the patched value, if that is a tree */
};

static inline uint64_t extent_end(const struct extent *e)
{
    return e->offset + e->length;
}

/* Returns where in its source the extent has the byte for this offset of the new value. */
static inline uint64_t extent_source_at(const struct extent *e, uint64_t offset)
{
    return e->source_offset + (offset - e->offset);
}

/* base may be NULL, or shorter than patch->keep. 0 or -ENOMEM. */
int layout_init(struct layout *l, const struct patch *patch, struct snapshot *base);
void layout_fini(struct layout *l);
/* Returns the index of the first extent that ends after offset, or n. */
size_t layout_find(const struct layout *l, uint64_t offset);
/* Returns how many bytes come from sources of this kind. */
uint64_t layout_bytes_from(const struct layout *l, enum snapshot_kind kind);
/* Joins a layout whose sources are all local, in memory. The caller owns *out. 0 or -ENOMEM. */
int layout_join(const struct layout *l, struct value *out);
/* True if the two are known to describe the same value. */
bool layout_same(const struct layout *a, const struct layout *b);
/*
 * Makes a layout with the bytes of l that takes its large extents from `built`, the tree of an
 * `earlier` layout, where that saves sending them again. built may be NULL. 0 or -ENOMEM.
 */
int layout_reuse(const struct layout *l, const struct layout *earlier, struct snapshot *built,
                 struct layout *out);

#endif
