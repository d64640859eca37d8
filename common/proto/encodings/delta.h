/*
 * delta.h - an encoding of a block list that leaves out what each block shares with its origin. The
 * receiver expands it into an ordinary list, and verifies that as usual. Pure.
 *
 * A block has 64 *slots*: sectors of data, or references. They are zeros beyond its end, and in a
 * hole. A *delta* is a block with some slots in its mask `unchanged`.
 *
 * A delta list is a table (u32 count; for each block its reference, its origin, a u64 mask and a
 * u32 length), and then the bytes of all changed slots in that order.
 */
#ifndef KVFS_COMMON_PROTO_ENCODINGS_DELTA_H
#define KVFS_COMMON_PROTO_ENCODINGS_DELTA_H

#include "common/proto/block.h"

#define DELTA_BLOCKS_MAX 1024U /* in one list */

/* Returns the mask of the slots in which two blocks of this level are equal. */
uint64_t delta_compare(unsigned level, struct span origin, struct span bytes);
/* Returns the mask of a data block's slots that make up these parts (sketch.h). */
uint64_t delta_slots_of_parts(uint32_t parts);
/* Returns how many of the block's bytes are in changed slots. */
size_t delta_changed_len(const struct block *b);
/* Copies b's unchanged slots from its origin into `bytes`, which has b->bytes.len bytes. */
void delta_fill(const struct block *b, struct span origin, uint8_t *bytes);

void delta_list_encode(struct buf *out, const struct block *blocks, unsigned n);

/* Lends the bytes of a block that is no hole, until the next call. 0 or -errno. */
typedef int delta_origin_fn(void *arg, struct block_ref origin, struct span *out);
/*
 * Writes the block list that a delta list stands for, which must have exactly out_len bytes. 0,
 * -ENOMEM, the error of load_origin(), or -EBADMSG: it is malformed, and no origin was loaded.
 */
int delta_list_expand(struct span list, delta_origin_fn *load_origin, void *arg, uint8_t *out,
                      size_t out_len);

#endif
