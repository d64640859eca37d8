/*
 * block_rows.h - what the database holds about blocks.
 *
 * The rows share the family of the node's state, whose names are text. A family of their own would
 * have to be created in a running database, and RocksDB silently skips the log records of a family
 * that a truncated MANIFEST has lost.
 *
 *   1, reference           the bytes of an inline block
 *   2, reference           its location: u16 length, u16 bytes that compression or sharding has
 *                          saved; if it is in a pack, u64 pack and u32 offset; u8 flags, unless 0
 *   3, u64 pack            the references of all blocks that were written to the pack, in order
 *   4, u64 pack, u64 id    empty: the pack has lost blocks, whose space is not reclaimed yet
 *   5, ...                 see expiries.h
 *   6, u64 pack            empty: the pack is plain, and waits to be compressed
 *   7, time, u64 pack      empty: the pack waits to be sharded; the time is a big-endian u64
 *   8, reference           empty: the block is retired
 */
#ifndef KVFS_NODE_STORE_DISK_BLOCK_ROWS_H
#define KVFS_NODE_STORE_DISK_BLOCK_ROWS_H

#include "common/proto/block.h"
#include "node/store/disk/rocks.h"
#include "node/store/pledges.h"

enum row_kind {
    ROW_BYTES = 1,
    ROW_LOCATION,
    ROW_PACK,
    ROW_GARBAGE,
    ROW_EXPIRY,
    ROW_PLAIN_PACK,
    ROW_WHOLE_PACK,
    ROW_RETIRED,
};

struct row_key {
    uint8_t len;
    uint8_t bytes[1 + sizeof(struct block_ref)];
};

struct row_key row_of_block(enum row_kind kind, struct block_ref ref);
struct row_key row_of_pack(uint64_t pack);
struct row_key row_of_plain_pack(uint64_t pack);
struct row_key row_of_whole_pack(struct queue_place at);
/* id is unique, so that reclaiming a pack deletes only the rows that it has seen. */
struct row_key row_of_garbage(uint64_t pack, uint64_t id);
/* Returns a key below all others of its kind. */
struct row_key row_first(enum row_kind kind);
struct block_ref row_ref(struct row_key key);     /* of the kinds that name a block */
uint64_t row_pack(struct row_key key);            /* of the kinds that begin with a pack */
struct queue_place row_place(struct row_key key); /* of ROW_WHOLE_PACK */

/* As rocks_get(), rocks_batch_put() and rocks_batch_delete(). */
int row_get(struct rocks *r, struct row_key key, struct rocks_slice *out);
void row_put(struct rocks_batch *b, struct row_key key, struct span value);
void row_delete(struct rocks_batch *b, struct row_key key);
/* Lists up to cap keys above `after` and of its kind. Blocks. Returns how many, or -errno. */
int row_list(struct rocks *r, struct row_key after, struct row_key *out, unsigned cap);

struct location {
    enum { LOCATION_ABSENT, LOCATION_CORRUPT, LOCATION_INLINE, LOCATION_PACK } kind;
    uint32_t len, offset;
    uint64_t pack;
    uint32_t saved_len; /* not 0: the block is compressed (compressed.h), or a shard */
    uint8_t flags;      /* enum block_flags */
};

/* Looks a block up. Blocks. 0, also if it is absent, or the error of the database. */
int location_get(struct rocks *r, struct block_ref ref, struct location *out);
/*
 * Looks up the first of n > 0 blocks, as far as their rows follow each other: a step of a scan
 * costs far less than a lookup. Blocks. Returns how many, or -errno.
 */
int location_scan(struct rocks *r, const struct block_ref *refs, unsigned n, struct location *out);
/*
 * Lists up to cap blocks above `after` whose flags, within the mask, are those wanted. Blocks.
 * Returns how many, or -errno.
 */
int location_list(struct rocks *r, struct block_ref after, uint8_t mask, uint8_t wanted,
                  struct block_ref *out, unsigned cap);
void location_put(struct rocks_batch *b, struct block_ref ref, struct location at);

#endif
