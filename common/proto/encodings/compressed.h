/*
 * compressed.h - the compressed form of a data block, which stands in for its bytes in a block list
 * and in a store. Its reference stays that of the plain bytes.
 *
 *   one zstd frame, u16 plain length, u64 check
 *
 * The check covers the rest and the reference. So a node can verify and serve the block without
 * expanding it, and a file's contents cannot pass for this form, since nobody can guess a block's
 * name. Anybody can compute the check: only block_expand() proves a sender's frame right.
 *
 * Any thread; nothing blocks.
 */
#ifndef KVFS_COMMON_PROTO_ENCODINGS_COMPRESSED_H
#define KVFS_COMMON_PROTO_ENCODINGS_COMPRESSED_H

#include "common/proto/block.h"

/* Less data travels plain: the length of a short message would tell too much about its contents. */
#define COMPRESSED_LIST_PLAIN_MIN (256U << 10)

/* Skips ever more blocks of a run after some that did not shrink. {0} begins a run. */
struct compressor {
    unsigned n_to_skip, penalty;
};

/*
 * Writes the compressed form, which saves at least an eighth, and returns it. `out` has room for
 * the plain bytes. Empty: keep those, also for an index block or without memory.
 */
struct span block_compress(struct compressor *c, const struct block *plain, uint8_t *out);
/* True if the bytes are the intact compressed form of the block. */
bool block_is_compressed(const struct block *b);
size_t block_plain_len(const struct block *b); /* of either form */
/* As block_verify(), for either form. Trusts a frame that passes its check. */
int block_verify_stored(const struct block *b);
/*
 * Verifies a block of either form, and makes b->bytes the plain bytes. Those of a compressed one go
 * to `room`, which has BLOCK_LEN_MAX bytes elsewhere. 0, -EBADMSG or -ENOMEM.
 */
int block_expand(struct block *b, uint8_t *room);

/*
 * Replaces a block list that has compressed blocks by the plain one, and leaves any other. Its
 * blocks are not verified yet. 0; -EBADMSG, also beyond BLOCK_LIST_LEN_MAX; -ENOMEM.
 */
int block_list_expand(struct value *list);
/*
 * Replaces a plain block list by one with the compressed form of each intact block that shrinks.
 * Leaves any other list. 0 or -ENOMEM.
 */
int block_list_compress(struct value *list);
/* As block_list_encode(), for blocks of either form. */
void block_list_encode_stored(struct buf *out, const struct block *blocks, unsigned n);

#endif
