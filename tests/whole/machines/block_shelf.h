/*
 * block_shelf.h - a simulated disk's blocks with their pledges, and its queue of whole packs. It
 * follows the rules of node/store/pledges.h. Calls take no time, and nothing is ever freed.
 */
#ifndef KVFS_TESTS_WHOLE_MACHINES_BLOCK_SHELF_H
#define KVFS_TESTS_WHOLE_MACHINES_BLOCK_SHELF_H

#include "node/store/pledges.h"

struct shelf {
    struct store *in_use, *retired; /* memory stores with the blocks' bytes */
    struct store *flags;            /* with one byte for each pledged block */
    struct pledge_totals totals;
    struct pledge_counts counts;
    bool has_queue;
    uint64_t n_packs;
    struct buf
        queue; /* for each pack a struct queue_place and, as by buf_bytes32(), the references */
};

/* A block as it is stored. */
struct shelved {
    uint8_t flags;
    int len; /* -ENOENT: it is absent */
    uint8_t bytes[BLOCK_LEN_MAX];
};

void shelf_init(struct shelf *s, struct store *in_use);
void shelf_copy(struct shelf *to, const struct shelf *from); /* `to` is empty */
uint8_t shelf_flags(const struct shelf *s, struct block_ref ref);
const struct shelved *shelf_get(const struct shelf *s, struct block_ref ref); /* until next call */
/* Bytes with NULL data delete the block. */
void shelf_set(struct shelf *s, struct block_ref ref, struct span bytes, uint8_t flags);
int shelf_list_shards(const struct shelf *s, struct block_ref after, struct block_ref *out,
                      unsigned cap);

/* Each put of data blocks is a pack, whatever its size. The rest is as in pledges.h. */
void shelf_queue_add(struct shelf *s, const struct block *blocks, unsigned n);
void shelf_queue_follow(struct shelf *s, bool is_wanted);
int shelf_queue_next(const struct shelf *s, struct queue_place *at);
void shelf_queue_blocks(const struct shelf *s, struct queue_place at, struct buf *out);
void shelf_queue_remove(struct shelf *s, struct queue_place at);

#endif
