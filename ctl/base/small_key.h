/*
 * small_key.h - reads and replaces the whole value of an internal key. A key that does not exist
 * has an empty value. Calls block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_BASE_SMALL_KEY_H
#define KVFS_CTL_BASE_SMALL_KEY_H

#include "common/cluster/cluster.h"

int small_key_read(struct cluster *cluster, struct span key, struct buf *out, struct err *err);
int small_key_write(struct cluster *cluster, struct span key, struct span value, struct err *err);
/* Deletes the key if it has this value. It is no error if it has another. */
int small_key_delete(struct cluster *cluster, struct span key, struct span value, struct err *err);

#endif
