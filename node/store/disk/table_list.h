/*
 * table_list.h - writes a MANIFEST for any set of RocksDB's tables, so that they can be read.
 *
 * RocksDB's own repair does not suffice. It fails if the sequence numbers of two tables interleave,
 * as they do in a database of several levels. It also gives a family without a table a new id, so
 * that the logs no longer apply to it.
 */
#ifndef KVFS_NODE_STORE_DISK_TABLE_LIST_H
#define KVFS_NODE_STORE_DISK_TABLE_LIST_H

#include "common/base/buf.h"
#include "common/base/err.h"

/* Starts zeroed. */
struct table_list {
    struct buf tables, keys;
};

/*
 * Reads all of the table at the absolute `path`, and adds it. Leaves a directory in `scratch`.
 * Blocks. 0; -EBADMSG: the table cannot be read whole; or -errno.
 */
int table_list_add(struct table_list *l, const char *path, const char *scratch, struct err *err);
/*
 * Writes MANIFEST and CURRENT to the directory that has the tables. The database is only for
 * rocks_open_read_only(), and replays all logs. Its iterators find the newest row of each key, but
 * rocks_get() may find an older one. Blocks. 0 or -errno.
 */
int table_list_save(struct table_list *l, int dir_fd, struct err *err);
void table_list_fini(struct table_list *l);

#endif
