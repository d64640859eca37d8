/*
 * wreck.h - opens what is readable of a damaged store, without changing it.
 *
 * RocksDB works on a scratch directory, with links to the tables and copies of the other files.
 */
#ifndef KVFS_NODE_STORE_DISK_WRECK_H
#define KVFS_NODE_STORE_DISK_WRECK_H

#include "node/store/remains.h"

/*
 * Opens at least one of the two stores. The caller only reads them, closes them, and then
 * removes `scratch`, which this creates. In `intact`, get() may find an older row than iterators
 * and views do. Blocks, and reads all tables. 0; -EBADMSG if nothing opens; or -errno.
 */
int wreck_open(const char *dir, const char *scratch, struct remains *out, struct err *err);

#endif
