/*
 * wal_tail.h - tells whether RocksDB's log is damaged, or only torn because the power failed while
 * its last record was being written.
 *
 * The library cannot tell the two apart: it refuses both, or forgives both. But a torn record was
 * never acknowledged, so it may be dropped. One write is one record and is synced before the next
 * begins, so only the very last record can be torn. What is missing of it is its end, or whole
 * sectors that never reached the disk, and these read as zeros.
 *
 * The high-water mark cannot decide this: after a power loss it may lack the last seconds.
 */
#ifndef KVFS_NODE_STORE_DISK_WAL_TAIL_H
#define KVFS_NODE_STORE_DISK_WAL_TAIL_H

#include <stdbool.h>
#include <stdint.h>

/* Ends each record. A damaged one that ended in zeros would look as if its end were missing. */
#define WAL_RECORD_END "\xff"

/*
 * Reads the logs in the directory of a database. *torn: all of them are whole, but for the last
 * record of the last one, which is incomplete. 0 or -errno.
 */
int wal_tail_check(const char *db, bool *torn);
/*
 * -EBADMSG if zeros replace writes in a log numbered `oldest` or higher, and later logs go on.
 * RocksDB skips zeros as preallocated space, and still reaches the high-water mark. 0 or -errno.
 */
int wal_tail_find_gap(const char *db, uint64_t oldest);

#endif
