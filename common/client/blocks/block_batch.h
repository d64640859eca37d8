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
    size_t deltas_len;  /* of those bytes, the ones of deltas (delta.h) */
    size_t changed_len; /* and of these, the ones that travel */
    size_t saved_len;   /* by blocks that are compressed (compressed.h); never beside deltas */
};

/* References the bytes. 0 or -ENOMEM. */
int block_batch_add(struct block_batch *b, struct block_ref ref, struct block_ref origin,
                    struct value bytes);
/* The same for a block that may be a delta. Ignores block->bytes. */
int block_batch_add_block(struct block_batch *b, const struct block *block, struct value bytes);
/*
 * Appends the encoded block list, or the delta list if the batch has deltas; nothing for an empty
 * batch. 0 or -ENOMEM.
 */
int block_batch_encode(const struct block_batch *b, struct rope *out);
/* Returns the length of the block list that the delta list stands for, or 0 without deltas. */
uint32_t block_batch_expanded_len(const struct block_batch *b);
/* Appends the references of the deltas' origins. */
void block_batch_origins(const struct block_batch *b, struct buf *refs);
/* Appends the references that lead out of the batch: what a replica needs first. 0 or -ENOMEM. */
int block_batch_dependencies(const struct block_batch *b, struct buf *refs);
/* These append one block of `from`, or all, referencing their bytes. 0 or -ENOMEM. */
int block_batch_add_from(struct block_batch *b, const struct block_batch *from, unsigned i);
int block_batch_add_all(struct block_batch *b, const struct block_batch *from);
/* Appends the blocks of `from` in their plain form. 0, -ENOMEM or -EBADMSG. */
int block_batch_add_expanded(struct block_batch *b, const struct block_batch *from);
/* Appends one block of `from`, not as a delta. A partial one needs its origin. 0 or -ENOMEM. */
int block_batch_add_whole(struct block_batch *b, const struct block_batch *from, unsigned i,
                          struct span origin);
/*
 * Fills the empty *out with what a replica that lacks both batches needs in order to have `root`:
 * the blocks of `earlier` that are still part of that tree, and all of `later`. 0 or -ENOMEM. The
 * caller finishes *out either way.
 */
int block_batch_merge(const struct block_batch *earlier, const struct block_batch *later,
                      struct block_ref root, struct block_batch *out);
void block_batch_fini(struct block_batch *b); /* leaves it empty */

#endif
