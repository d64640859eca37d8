/*
 * compactor.h - the thread that gives back the space of deleted and replaced small values, and of
 * dropped records. RocksDB flushes and compacts only as new writes come in, so a quiet node would
 * keep it, and each scan would walk over those records.
 */
#ifndef KVFS_NODE_STORE_DISK_COMPACTOR_H
#define KVFS_NODE_STORE_DISK_COMPACTOR_H

#include "node/store/disk/reserve.h"
#include "node/store/disk/rocks.h"
#include "node/store/disk/rows/key_range.h"

struct compactor;

/* Starts the thread. Borrows both. 0, -ENOMEM, -EAGAIN. */
int compactor_start(struct rocks *rocks, struct reserve *reserve, struct compactor **out);
/* Waits for the slice under way, and frees it. NULL is allowed. */
void compactor_stop(struct compactor *c);
/* Notes that len bytes of a key in ROCKS_DATA or ROCKS_META are garbage. No I/O. Any thread. */
void compactor_note(struct compactor *c, enum rocks_family family, struct span key, uint64_t len);
void compactor_note_range(struct compactor *c, enum rocks_family family, const struct key_range *r);

#endif
