/*
 * feature_file.h - the state "features" of a store on disk is the file DIR/db/features.
 *
 * It is no row, because opening the database changes it, and a later release's may look damaged.
 * It lies in db, so that it moves with that. All calls block.
 */
#ifndef KVFS_NODE_STORE_DISK_FEATURE_FILE_H
#define KVFS_NODE_STORE_DISK_FEATURE_FILE_H

#include "common/base/buf.h"
#include "common/base/err.h"

/* dir is DIR. As state_get(), into the empty `out`, and state_put(). */
int feature_file_get(const char *dir, struct buf *out);
int feature_file_put(const char *dir, struct span list);
/* Reads and decodes it, and changes nothing. Fails as feature_list_decode(), or with -errno. */
int feature_file_check(const char *dir, uint64_t *out, struct err *err);

#endif
