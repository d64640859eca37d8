/*
 * wal_files.h - the files of RocksDB's write-ahead logs, DB/NUMBER.log. Every call blocks on the
 * disk, and returns -errno on failure.
 */
#ifndef KVFS_NODE_STORE_DISK_WAL_WAL_FILES_H
#define KVFS_NODE_STORE_DISK_WAL_WAL_FILES_H

#include "common/base/buf.h"

/* Appends the numbers of the logs to the empty `out`, ascending, as u64 in host order. */
int wal_files_list(const char *db, struct buf *out);
/* Finds the newest log whose number is at most `limit`. *out is 0 if there is none. */
int wal_files_find(const char *db, uint64_t limit, uint64_t *out);
/* Reads a whole log into the empty `out`. */
int wal_files_read(const char *db, uint64_t number, struct buf *out);
/*
 * Durably copies the logs from number `first` on to a directory, with a prefix to their names. If
 * one cannot be read, copies the others before it fails.
 */
int wal_files_copy(const char *db, uint64_t first, int dir_fd, const char *prefix);

#endif
