/*
 * wal_check.h - tells whether RocksDB's logs may have lost an acknowledged write.
 *
 * The library cannot: it takes a damaged length for the end of a log, and zeros for unused space.
 * Nor can the high-water mark, which after a power loss may lack the last seconds.
 *
 * One write is one record, and is synced before it is acknowledged and before the next begins. So a
 * last record whose end never reached the disk was not acknowledged. Any other flaw may come from a
 * power loss or from damage, and the bytes cannot tell which: values contain zeros, and even logs.
 *
 * A file's length may reach the disk before its data, on all replicas at once, so zeros at the end
 * of a log count as an unfinished write. The exception is a file that provably extends beyond the
 * flawed record: a later write had begun, so that record had been synced.
 */
#ifndef KVFS_NODE_STORE_DISK_WAL_WAL_CHECK_H
#define KVFS_NODE_STORE_DISK_WAL_WAL_CHECK_H

#include <stdint.h>

/* Ends each record since 0.4.0, so that a complete one never ends in zeros. */
#define WAL_RECORD_END "\xff"
/*
 * Replaces it in a log that is never padded, and whose every record is synced before the next. The
 * mark is in the log itself, so it cannot apply to one that another version or --fsync mode wrote.
 * RocksDB puts the length, 1, before a plain WAL_RECORD_END, so the two cannot be confused.
 */
#define WAL_SYNCED_END "S" WAL_RECORD_END

enum wal_verdict {
    WAL_INTACT,
    WAL_TORN,     /* only a write that was never acknowledged is incomplete */
    WAL_DOUBTFUL, /* acknowledged writes may be missing */
};

struct wal_report {
    enum wal_verdict verdict;
    uint64_t log, offset; /* where the flaw begins, if there is one */
    uint64_t next_write;  /* the sequence number after the intact writes; 0: there are none */
};

/* Reads the logs numbered `oldest` or higher in the directory db. Blocks. 0 or -errno. */
int wal_check(const char *db, uint64_t oldest, struct wal_report *out);

#endif
