/* store_blocks.h - sample blocks for the tests of the stores. */
#ifndef KVFS_TESTS_LIB_STORES_STORE_BLOCKS_H
#define KVFS_TESTS_LIB_STORES_STORE_BLOCKS_H

#include "node/store/store.h"

#define SAMPLE_INLINE 3u  /* so many blocks stay in the database of the store on disk */
#define SAMPLE_PACKED 12u /* so many make a pack */
#define SAMPLE_MAX 300u

struct sample {
    unsigned n;
    struct block blocks[SAMPLE_MAX];
    struct block_ref refs[SAMPLE_MAX];
    uint8_t bytes[];
};

/*
 * Makes n blocks that depend only on the seed: data blocks, every fifth of them short, and last an
 * index block. Release with free().
 */
struct sample *sample_new(uint64_t seed, unsigned n);
int sample_put(struct store *s, const struct sample *b, bool sync);

struct sample_found {
    unsigned intact, absent, damaged; /* damaged: unreadable, or other bytes */
};
/* Reads all of the blocks with one call, which must succeed. */
struct sample_found sample_read(struct store *s, const struct sample *b);

/* Calls blocks_compact() until it is done. 0 or its error. */
int compact_blocks(struct store *s);

#endif
