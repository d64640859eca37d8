/*
 * blocks.h - the block operations of the store on disk; store.h has their contracts.
 *
 * The data blocks of a large batch become a pack: a value file that holds their bytes back to back.
 * RocksDB, even with blob files, would write each byte twice, to its log and to a table, for
 * several times the CPU time. Index blocks and small batches are inline, in the database, where
 * they need no sync of their own.
 *
 *   block_rows.c     the rows in the database
 *   block_queue.c    small batches that wait for the next write
 *   block_write.c    put and drop
 *   block_read.c     has, get and list
 *   block_reclaim.c  gives back the space of dropped blocks
 *   plain_packs.c    compresses packs in the background
 *   block_pledges.c  pledges, shards and retired blocks
 *   whole_packs.c    the queue of packs to shard
 */
#ifndef KVFS_NODE_STORE_DISK_BLOCKS_H
#define KVFS_NODE_STORE_DISK_BLOCKS_H

#include "node/store/disk/store_disk.h"

int disk_blocks_put(struct store *base, const struct block *blocks, unsigned n, bool sync);
int disk_blocks_put_uncached(struct store *base, const struct block *blocks, unsigned n, bool sync);
int disk_blocks_put_essential(struct store *base, const struct block *blocks, unsigned n,
                              bool sync);
int disk_blocks_drop(struct store *base, const struct block_ref *refs, unsigned n);
int disk_blocks_has(struct store *base, const struct block_ref *refs, unsigned n, bool *has);
int disk_blocks_get(struct store *base, const struct block_ref *refs, unsigned n, uint8_t *out,
                    int *lens);
int disk_blocks_get_with_retired(struct store *base, const struct block_ref *refs, unsigned n,
                                 uint8_t *out, int *lens);
int disk_blocks_list(struct store *base, struct block_ref after, struct block_ref *out,
                     unsigned cap);
int disk_blocks_compact(struct store *base);

/* Reads the state "saved" when the store is opened. It counts as 0 if it cannot be read. */
void disk_blocks_load_saved(struct disk *s);
/*
 * Stores the data blocks of a pack anew, which needs only the room that deletes have, and syncs
 * them in any mode. Their old pack becomes garbage. n_revivals is NULL unless they are shards.
 */
int disk_blocks_repack(struct disk *s, const struct block *blocks, unsigned n,
                       const uint64_t *n_revivals);
/* Gives back the space of some packs. Returns 1 if there were any, 0, or -errno. */
int disk_reclaim_packs(struct disk *s);
/* As disk_write(), together with or after all blocks that were put before. */
int disk_write_after_blocks(struct disk *s, struct rocks_batch *batch);
/* Writes the queued blocks, if there are any. Fails as disk_write() does. */
int disk_blocks_flush(struct disk *s);

/* --- changes ---------------------------------------------------------------------------------- */

/* One write in the making. Only the writer of the queue makes one, so its lookups stay true. */
struct change {
    struct disk *disk;
    struct rocks_batch *batch;
    bool puts_shards;
    struct location noted; /* the last location whose pack got a ROW_GARBAGE */
    /* What it adds: */
    int64_t n_saved; /* by compression */
    struct pledge_totals totals;
    struct pledge_counts counts;
};

/* Begins a change that comes after all queued blocks. On success, change_end() must follow. */
int change_begin(struct disk *s, struct change *out);
/* Writes the change, unless err says that making it has failed. */
int change_end(struct change *c, int err);
/* `at` is the block's present location. The first turns that copy, if any, into garbage. */
void change_discard(struct change *c, struct block_ref ref, struct location at);
void change_add_flags(struct change *c, struct block_ref ref, struct location at, uint8_t flags);

/* --- parity ----------------------------------------------------------------------------------- */

extern const struct pledge_ops disk_pledge_ops;

int disk_pledges_load(struct disk *s); /* when the store is opened; 0 or the database's error */
/* Before and after a change is written, these take what it adds. */
void disk_pledges_prepare(struct change *c);
void disk_pledges_publish(const struct change *c, int err);

int whole_packs_load(struct disk *s);                  /* as disk_pledges_load() */
void whole_packs_add(struct change *c, uint64_t pack); /* unless no queue is wanted */
int whole_packs_follow(struct store *base, bool is_wanted);
int whole_packs_next(struct store *base, struct queue_place *at);
int whole_packs_blocks(struct store *base, struct queue_place at, struct buf *out);
int whole_packs_remove(struct store *base, const struct queue_place *places, unsigned n);

#endif
