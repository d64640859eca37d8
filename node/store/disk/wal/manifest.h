/*
 * manifest.h - a fingerprint of RocksDB's MANIFEST, the append-only list of its tables.
 *
 * Opening a database writes one record per column family. If only the last of them are lost, so are
 * their tables, and no number that the library reports shows it.
 */
#ifndef KVFS_NODE_STORE_DISK_WAL_MANIFEST_H
#define KVFS_NODE_STORE_DISK_WAL_MANIFEST_H

#include <stdint.h>

#include "common/base/err.h"

struct manifest_prefix {
    uint64_t number, len, hash;
};

/* Hashes up to len_max bytes of the current MANIFEST in the directory db. Blocks. 0 or -errno. */
int manifest_fingerprint(const char *db, uint64_t len_max, struct manifest_prefix *out,
                         struct err *err);

#endif
