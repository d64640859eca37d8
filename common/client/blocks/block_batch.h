/* block_batch.h - collects blocks for one message, without copying their bytes. */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_BLOCK_BATCH_H
#define KVFS_COMMON_CLIENT_BLOCKS_BLOCK_BATCH_H

#include "common/base/rope.h"
#include "common/proto/block.h"

/* {0} is empty. */
struct block_batch {
    struct block *blocks; /* children before parents; they borrow from bytes */
    unsigned n, cap;
    struct rope bytes;
};

/* References the bytes. 0 or -ENOMEM. */
int block_batch_add(struct block_batch *b, struct block_ref ref, struct block_ref origin,
                    struct value bytes);
/* Appends the encoded block list; nothing for an empty batch. 0 or -ENOMEM. */
int block_batch_encode(const struct block_batch *b, struct rope *out);
/* Appends the references that lead out of the batch: what a replica needs first. 0 or -ENOMEM. */
int block_batch_dependencies(const struct block_batch *b, struct buf *refs);
void block_batch_fini(struct block_batch *b); /* leaves it empty */

#endif
