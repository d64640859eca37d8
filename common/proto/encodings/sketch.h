/*
 * sketch.h - verifies and changes a part of a full data block without the rest of its bytes. Pure.
 *
 * XXH3 adds 64 bytes to its state for each KiB, or *part*, and these depend on that part alone. A
 * *sketch* is all those summands. So the block's reference verifies the sketch, the sketch verifies
 * each part, and with some parts replaced it gives the checksum of the changed block.
 *
 * An *excerpt* is a sketch, followed by the parts that a mask does not omit. Bit 0 of a mask is the
 * first part.
 */
#ifndef KVFS_COMMON_PROTO_ENCODINGS_SKETCH_H
#define KVFS_COMMON_PROTO_ENCODINGS_SKETCH_H

#include "common/proto/block.h"

#define PART_LEN 1024U
#define N_PARTS (BLOCK_LEN_MAX / PART_LEN)
#define ALL_PARTS UINT32_MAX
#define SKETCH_LEN ((size_t)N_PARTS * 64U)

/* Replaces one part's summands by those of these PART_LEN bytes. */
void sketch_set_part(uint8_t *sketch, unsigned part, const uint8_t *bytes);
/* Returns hash_xxh3() of the block. */
uint64_t sketch_checksum(const uint8_t *sketch);

/* Returns the mask of the parts that a non-empty range of a block touches. */
uint32_t parts_of_range(size_t offset, size_t len);

size_t excerpt_len(uint32_t omitted);
/* Writes excerpt_len() bytes. The block has BLOCK_LEN_MAX bytes, and does not overlap `out`. */
void excerpt_make(const uint8_t *block, uint32_t omitted, uint8_t *out);
/* As block_verify(), for an excerpt. 0 or -EBADMSG. */
int excerpt_verify(struct block_ref ref, uint32_t omitted, struct span excerpt);

#endif
