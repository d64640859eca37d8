/*
 * high_water.h - DIR/high-water: how far the database had come when it last acknowledged a write.
 *
 * RocksDB reads a missing or truncated log or MANIFEST as a clean end, and opens with less than it
 * had. The mark is kept outside the database, so that rocks_verify() can detect that.
 *
 * The mark is written after each database write and before its acknowledgement, but synced only by
 * high_water_sync(). It is exact after a process crash. After a power loss it may lag, which makes
 * the check weaker but never wrong.
 *
 *   u64 sequence, flushed_logs, oldest_log; u64 number, len and hash of the manifest;
 *   u8 write_failed; u64 checksum. Little-endian.
 */
#ifndef KVFS_NODE_STORE_DISK_HIGH_WATER_H
#define KVFS_NODE_STORE_DISK_HIGH_WATER_H

#include "node/store/disk/rocks.h"

#define HIGH_WATER_NAME "high-water"

struct high_water;

/* Opens or creates the file. 0 or -errno. Like every call here, it blocks on the disk. */
int high_water_open(const char *dir, struct high_water **out);
void high_water_close(struct high_water *h); /* syncs; accepts NULL */

/* 0; -ENODATA: there is no mark yet; -EBADMSG: it is corrupt; or the error of the read. */
int high_water_read(struct high_water *h, struct rocks_position *out);
/* The same for a store that must not be changed. -ENOENT: it has no such file. */
int high_water_peek(const char *dir, struct rocks_position *out);
/* Durably forgets the mark. Only before the first high_water_advance(). 0 or -errno. */
int high_water_clear(struct high_water *h);
/* Writes the mark, unless a later one is there. high_water_sync() reports failures. Any thread. */
void high_water_advance(struct high_water *h, struct rocks_position to);
/* Makes the mark durable. 0, or the -errno of the sync or of the last write. Any thread. */
int high_water_sync(struct high_water *h);

#endif
