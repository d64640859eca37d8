/*
 * tree_builder.h - makes the block tree of an overlay, sharing every block that it can.
 *
 * No I/O. It goes through the value once, in bounded memory, and stops whenever it needs input or
 * has a message's worth of output. Its work is proportional to the new blocks, not to the size.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_TREE_BUILDER_H
#define KVFS_COMMON_CLIENT_BLOCKS_TREE_BUILDER_H

#include "common/client/blocks/block_batch.h"
#include "common/client/blocks/block_pool.h"
#include "common/client/blocks/encoding.h"
#include "common/client/blocks/overlay.h"

enum builder_status {
    BUILDER_DONE,        /* root is set, and batch has the last blocks */
    BUILDER_FLUSH,       /* store and empty the batch, which may have no blocks */
    BUILDER_NEED_BLOCKS, /* load what the pool is missing */
    BUILDER_NEED_WINDOW, /* set window.bytes to some bytes of window.source from window.offset on */
};

/* The caller zeroes it, and sets the fields up to pool.cache. */
struct tree_builder {
    const struct overlay *overlay; /* borrowed */
    struct block_series series;
    enum delta_use deltas;
    unsigned n_replicas; /* each of which is sent the deltas */
    struct block_pool pool;
    struct {
        struct pinned *source; /* a flat one, borrowed from the overlay */
        uint64_t offset;
        struct value bytes; /* owned */
    } window;
    struct block_batch batch;
    struct block_ref root;

    uint64_t at;       /* the blocks before this offset are made */
    unsigned n_made;   /* data blocks since the last flush, counting those of zeros */
    unsigned n_loaded; /* those of them that begin with data of a tree, or are partial */
    unsigned n_deltas; /* data blocks so far whose origin the replicas must read */
    /* the data block at `at` while it is being assembled, and the next offset to fill */
    struct blob *assembly;
    uint64_t filled;
    /* by level: the children of the index block that is open above it */
    struct block_ref open[BLOCK_LEVEL_MAX][BLOCK_FANOUT];
};

/* Continues. Returns an enum builder_status, or -ENOMEM. */
int tree_builder_run(struct tree_builder *b);
/* Appends the references of the subtrees that are complete, but have no parent yet. */
void tree_builder_orphans(const struct tree_builder *b, struct buf *refs);
void tree_builder_fini(struct tree_builder *b);

#endif
