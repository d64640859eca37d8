/*
 * buffer_pool.h - reuses the buffers of long block lists. malloc() maps each one anew, so that a
 * sequential transfer would take a page fault for every 4 KiB. Any thread; lock-free.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_BUFFER_POOL_H
#define KVFS_NODE_REPLICA_TABLES_BUFFER_POOL_H

#include "common/base/buf.h"

#define BUFFER_POOL_SPARES 12u /* one writer has up to 8 lists under way */

/* {0} is empty. It must outlive its blobs. */
struct buffer_pool {
    _Atomic(void *) spares[BUFFER_POOL_SPARES];
    _Atomic bool used; /* since the last tick */
};

/* As blob_new(), for up to BLOCK_LIST_LEN_MAX bytes. */
struct blob *buffer_pool_get(struct buffer_pool *p, size_t len);
void buffer_pool_trim(struct buffer_pool *p); /* frees the buffers that are not in use */
void buffer_pool_tick(struct buffer_pool *p); /* trims if it was idle since the last call */

#endif
