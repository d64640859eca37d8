/*
 * sparse.h - a model of sparse values and patches, at a cost that does not depend on their size.
 *
 * A value is a list of runs over zeros. Each run is a window into one endless pattern, which has no
 * zero bytes. Out of memory ends the test.
 */
#ifndef KVFS_TESTS_LIB_MODELS_SPARSE_H
#define KVFS_TESTS_LIB_MODELS_SPARSE_H

#include "common/client/client.h"
#include "tests/lib/rng.h"

#define SPARSE_EXTENTS_MAX 4u

struct sparse_run {
    uint64_t offset, length, pattern_offset;
};

/* {0} is the empty value. */
struct sparse {
    uint64_t size;
    struct sparse_run *runs; /* sorted and disjoint */
    size_t n_runs;
};

/* A pinned value, and the bytes that it must have. */
struct sparse_source {
    struct pinned *pinned;
    const struct sparse *model;
};

/* A patch that references its sources. It points into itself, and must not be moved. */
struct sparse_patch {
    struct patch patch;
    struct extent extents[SPARSE_EXTENTS_MAX];
    struct sparse written; /* the bytes of the extents */
};

void sparse_fini(struct sparse *v);
/* True if the value has these bytes at offset. */
bool sparse_matches(const struct sparse *v, uint64_t offset, struct span bytes);
/* True if the result of a successful client_fetch() is right for this value. */
bool sparse_explains(const struct sparse *v, const struct fetch_args *args,
                     const struct fetch_result *res);
/* Draws a fetch that is likely to cross the edge of a run or a block. */
struct fetch_args sparse_draw_fetch(struct rng *rng, struct sparse_source from);

/* Appends an extent of new bytes, and raises the size to its end. */
void sparse_patch_write(struct sparse_patch *p, struct sparse_run run);
/*
 * Draws a patch of `base` with a size up to size_max. Extents have new bytes, zeros, or bytes of
 * `source` unless its model is NULL. *out must be zeroed or finished.
 */
void sparse_patch_draw(struct rng *rng, const struct sparse *base, struct sparse_source source,
                       uint64_t size_max, struct sparse_patch *out);
/* Returns the patched value, which the caller finishes. */
struct sparse sparse_patch_apply(const struct sparse_patch *p, const struct sparse *base);
void sparse_patch_fini(struct sparse_patch *p);

#endif
