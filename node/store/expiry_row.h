/*
 * expiry_row.h - a row of a store's index of expiries: the time as a big-endian u64, and the key.
 * Rows thus sort by time. Pure.
 */
#ifndef KVFS_NODE_STORE_EXPIRY_ROW_H
#define KVFS_NODE_STORE_EXPIRY_ROW_H

#include "common/base/buf.h"

#define EXPIRY_TIME_LEN 8u

/* Returns the time under which an encoded record is indexed; 0: it is not. */
int64_t expiry_of_stored(struct span key, struct span record);
/* With an empty key, this sorts below all rows of that time. */
void expiry_row_add(struct buf *out, int64_t expires_ns, struct span key);
/* A row that is too short to have them has the time 0, and an empty key. */
int64_t expiry_row_time(struct span row);
struct span expiry_row_key(struct span row);

#endif
