/*
 * wreck.h - opens what is readable of a damaged store, without changing it.
 *
 * RocksDB works on a scratch directory, with links to the tables and copies of the other files.
 */
#ifndef KVFS_NODE_STORE_DISK_WRECK_H
#define KVFS_NODE_STORE_DISK_WRECK_H

#include "node/store/store.h"

#define WRECK_VIEWS_MAX 2u

/*
 * Opens one view of dir by its MANIFEST. If that fails or leaves out tables, opens one of all
 * intact tables as well. The caller only reads the views, closes them, and then removes `scratch`,
 * which this creates. Blocks. Returns the number of views; -EBADMSG if none opens; or -errno.
 */
int wreck_open(const char *dir, const char *scratch, struct store *out[WRECK_VIEWS_MAX],
               struct err *err);

#endif
