/*
 * damaged_db.h - opens what is readable of a damaged store, without changing it.
 *
 * RocksDB works on a scratch directory, with links to the tables and copies of the other files.
 */
#ifndef KVFS_NODE_STORE_DISK_DAMAGED_DB_H
#define KVFS_NODE_STORE_DISK_DAMAGED_DB_H

#include "node/store/readable_parts.h"

/*
 * Opens at least one of the two stores. The caller only reads them, closes them, and then
 * removes `scratch`, which this creates. In `intact`, get() may find an older row than iterators
 * and views do. Blocks, and reads all tables. 0; -EBADMSG if nothing opens; -EPROTO if it
 * has a feature that this release lacks; or -errno.
 */
int damaged_db_open(const char *dir, const char *scratch, struct readable_parts *out,
                    struct err *err);

#endif
