/* block_map.h - blocks by name, in least-recently-used order. Not thread-safe. */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_BLOCK_MAP_H
#define KVFS_COMMON_CLIENT_BLOCKS_BLOCK_MAP_H

#include "common/base/hash_table.h"
#include "common/base/list.h"
#include "common/proto/block.h"

/* {0} is empty. A map with entries must not be moved. */
struct block_map {
    struct hash_table by_ref;
    size_t n_bytes;  /* of the blocks and their entries */
    struct list lru; /* oldest first */
};

/* Counts as a use. Borrowed until the block is evicted; NULL: absent. */
const struct value *block_map_find(struct block_map *m, struct block_ref ref);
/* References the bytes, unless the block is there already. 0 or -ENOMEM. */
int block_map_add(struct block_map *m, struct block_ref ref, struct value bytes);
/* Evicts the least recently used blocks until at most n_bytes are left. */
void block_map_trim(struct block_map *m, size_t n_bytes);
void block_map_fini(struct block_map *m); /* leaves it empty */

#endif
