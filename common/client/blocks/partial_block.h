/*
 * partial_block.h - makes a data block from the sketch of its origin and the changed parts, so that
 * the origin need not be fetched. The block can then travel only as a delta. No I/O.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_PARTIAL_BLOCK_H
#define KVFS_COMMON_CLIENT_BLOCKS_PARTIAL_BLOCK_H

#include "common/client/blocks/overlay.h"

/*
 * Returns the mask of the parts (sketch.h) that the overlay replaces in its base's data block at
 * this offset. 0 unless it keeps all other parts, and the new ones are whole, in memory, and not
 * all zeros, which might leave a hole.
 */
uint32_t partial_block_parts(const struct overlay *l, uint64_t offset);
/*
 * Writes those parts into `bytes`, a block's worth of zeros, and turns the origin's sketch into
 * that of the new block.
 */
void partial_block_make(const struct overlay *l, uint64_t offset, uint32_t parts, uint8_t *bytes,
                        uint8_t *sketch);

#endif
