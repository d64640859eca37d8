/*
 * expiries.h - the index of expiries on disk; store.h has the contracts. Each row is an empty value
 * in the family of the node's state, under ROW_EXPIRY and the bytes of expiry_row.h.
 */
#ifndef KVFS_NODE_STORE_DISK_EXPIRIES_H
#define KVFS_NODE_STORE_DISK_EXPIRIES_H

#include "node/store/disk/rocks.h"
#include "node/store/store.h"

/* Adds the change of a key's row; a time of 0 is no row. 0, or -ENOMEM and nothing is added. */
int expiries_change(struct rocks_batch *batch, struct span key, int64_t from_ns, int64_t to_ns);
int disk_expiries_list(struct store *base, struct span after, struct span before, unsigned cap,
                       struct buf *out);
int disk_expiries_drop(struct store *base, struct span row);

#endif
