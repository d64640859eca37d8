/*
 * snapshot.h - one immutable value, and patches, which describe a value in terms of others.
 *
 * This is the manual's "pinned value"; the snapshots that users name are in capture/capture.h.
 *
 * A snapshot hides where its bytes are: in this process, in a block tree on the replicas of a key,
 * or in a flat value of format 1. While it is referenced, the client renews its lease, so it stays
 * readable after its key was replaced or deleted. Any thread; nothing here blocks.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_SNAPSHOT_H
#define KVFS_COMMON_CLIENT_BLOCKS_SNAPSHOT_H

#include "common/base/buf.h"

struct snapshot;

/* Returns a snapshot of bytes in this process, which it references. NULL: out of memory. */
struct snapshot *snapshot_of_value(struct value bytes);
/* These four accept NULL, which is the empty value. */
struct snapshot *snapshot_ref(struct snapshot *s);
void snapshot_unref(struct snapshot *s);
uint64_t snapshot_size(const struct snapshot *s);
/* True if all bytes are in this process, as those of a small value are. *out borrows from s. */
bool snapshot_bytes(const struct snapshot *s, struct value *out);
/*
 * True if the snapshot outlives a change of its key; otherwise stage a copy to keep it. False for a
 * large value in a cluster of format 1, whose nodes may not know leases, and for a small one that a
 * write has left in place without reading it.
 */
bool snapshot_is_retained(const struct snapshot *s);

/* A range of a new value, and where its bytes come from. */
struct extent {
    uint64_t offset, length;
    struct snapshot *source; /* NULL: zeros */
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

#endif
