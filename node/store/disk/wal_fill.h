/*
 * wal_fill.h - keeps zeros ahead of the last record in RocksDB's log.
 *
 * A sync of appended bytes must also store the file's new size and extents, which takes a further
 * disk write or a journal commit. A sync of overwritten bytes does not. RocksDB writes at its own
 * file offset, and reads zeros as unused space. The zeros are written with O_APPEND, so they cannot
 * replace a record, however wrong the estimate of that offset is.
 *
 * This only saves time: after any error the log simply grows with each write.
 */
#ifndef KVFS_NODE_STORE_DISK_WAL_FILL_H
#define KVFS_NODE_STORE_DISK_WAL_FILL_H

#include <stdbool.h>
#include <stddef.h>

struct wal_fill;

struct wal_fill *wal_fill_new(const char *db); /* copies the path; NULL without memory */
void wal_fill_free(struct wal_fill *f);        /* accepts NULL */

enum wal_write { WAL_SYNCED, WAL_UNSYNCED, WAL_FAILED };

/* These enclose each write to the database, of a batch of len bytes. Both may block. Any thread. */
void wal_fill_begin_write(struct wal_fill *f);
void wal_fill_end_write(struct wal_fill *f, size_t len, enum wal_write outcome);

#endif
