/*
 * block_queue.h - blocks that were put without a sync, and wait in memory for the next write.
 *
 * They join that write's batch, so a small patch and its record cost one log record and one sync.
 * Writing them to the log unsynced would not do: high_water.h and wal_check.h rely on each log
 * record being synced before the next begins.
 *
 * The queue also serialises all changes of blocks in the database: one thread at a time is its
 * writer. All calls may come from any thread.
 */
#ifndef KVFS_NODE_STORE_DISK_BLOCK_QUEUE_H
#define KVFS_NODE_STORE_DISK_BLOCK_QUEUE_H

#include "common/proto/block.h"

#define BLOCK_QUEUE_MAX 128u

struct block_queue;

struct block_queue *block_queue_new(void);    /* NULL without memory */
void block_queue_free(struct block_queue *q); /* accepts NULL */

/* Copies all of the blocks into the queue, or returns false for lack of room or memory. */
bool block_queue_add(struct block_queue *q, const struct block *blocks, unsigned n);
/* Returns the length of a queued block, or -ENOENT. Copies it to out, unless that is NULL. */
int block_queue_get(struct block_queue *q, struct block_ref ref, uint8_t *out);

/* Waits to become the writer. */
void block_queue_acquire(struct block_queue *q);
/*
 * As block_queue_acquire(), but gives up and returns false once all blocks that were queued before
 * this call are written.
 */
bool block_queue_acquire_if_pending(struct block_queue *q);
/* For the writer: lists the queue, oldest first. The bytes are valid until they are popped. */
unsigned block_queue_peek(struct block_queue *q, struct block out[BLOCK_QUEUE_MAX]);
/* For the writer: removes the oldest n blocks, which are in the database now. */
void block_queue_pop(struct block_queue *q, unsigned n);
void block_queue_release(struct block_queue *q);

#endif
