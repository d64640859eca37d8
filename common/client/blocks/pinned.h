/*
 * pinned.h - one immutable value, and patches, which describe a value in terms of others.
 *
 * A pinned value hides where its bytes are: in this process, in a block tree on the replicas of a
 * key, or in a flat value of format 1. While it is referenced, the client renews its lease, so it
 * stays readable after its key was replaced or deleted. Any thread; nothing here blocks.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_PINNED_H
#define KVFS_COMMON_CLIENT_BLOCKS_PINNED_H

#include "common/base/buf.h"

struct pinned;

/* Pins bytes in this process, by a reference. NULL: out of memory. */
struct pinned *pinned_of_value(struct value bytes);
/* These four accept NULL, which is the empty value. */
struct pinned *pinned_ref(struct pinned *s);
void pinned_unref(struct pinned *s);
uint64_t pinned_size(const struct pinned *s);
uint64_t pinned_data_len(const struct pinned *s); /* its size without holes */
/* True if all bytes are in this process, as those of a small value are. *out borrows from s. */
bool pinned_bytes(const struct pinned *s, struct value *out);
/*
 * True if the pinned value outlives a change of its key; otherwise stage a copy to keep it. False
 * for a small value that a write has left in place without reading it.
 */
bool pinned_is_retained(const struct pinned *s);
bool pinned_is_tree(const struct pinned *s);    /* of blocks, on the replicas */
struct span pinned_key(const struct pinned *s); /* of such a one: whose replicas those are */

/* A range of a new value, and where its bytes come from. */
struct extent {
    uint64_t offset, length;
    struct pinned *source; /* NULL: zeros */
    uint64_t source_offset;
};

/*
 * A new value of `size` bytes: the extents, over the first `keep` bytes of the present value, over
 * zeros. Extents are sorted, disjoint, not empty, and lie within size and within their sources.
 * Blocks of a source on the replicas are shared, not sent, where offset and source_offset are equal
 * modulo BLOCK_LEN_MAX.
 */
struct patch {
    uint64_t keep, size;
    const struct extent *extents;
    size_t n_extents;
};

/*
 * Pins a patch over `below`, which may be NULL if it keeps nothing. No byte is copied. The result
 * can be read only through pinned_resolve(), and is no source for a write. NULL: out of memory.
 */
struct pinned *pinned_of_patch(const struct patch *patch, struct pinned *below);
bool pinned_is_patched(const struct pinned *s);
/* If the range's source is patched, shortens it to a prefix with an ordinary source (borrowed). */
void pinned_resolve(struct extent *range);
/* Returns how many of its bytes are in this process. */
size_t pinned_memory(const struct pinned *s);

#endif
