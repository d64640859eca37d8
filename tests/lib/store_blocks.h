/* store_blocks.h - batches of blocks for the tests of the stores. */
#ifndef KVFS_TESTS_LIB_STORE_BLOCKS_H
#define KVFS_TESTS_LIB_STORE_BLOCKS_H

#include "node/store/store.h"

#define BATCH_INLINE 3u  /* so many blocks stay in the database of the store on disk */
#define BATCH_PACKED 12u /* so many make a pack */
#define BATCH_MAX 300u

struct batch {
    unsigned n;
    struct block blocks[BATCH_MAX];
    struct block_ref refs[BATCH_MAX];
    uint8_t bytes[];
};

/*
 * Makes n blocks that depend only on the seed: data blocks, every fifth of them short, and last an
 * index block. Release with free().
 */
struct batch *batch_new(uint64_t seed, unsigned n);
int batch_put(struct store *s, const struct batch *b, bool sync);

struct batch_found {
    unsigned intact, absent, damaged; /* damaged: unreadable, or other bytes */
};
/* Reads all of the blocks with one call, which must succeed. */
struct batch_found batch_read(struct store *s, const struct batch *b);

/* Calls blocks_compact() until it is done. 0 or its error. */
int compact_blocks(struct store *s);

#endif
