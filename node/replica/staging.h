/*
 * staging.h - stores the blocks that a STAGE or an ACCEPT brings, and upholds closure: an index
 * block is stored only if all its children are, and a record only if its root is. Private to the
 * replica.
 */
#ifndef KVFS_NODE_REPLICA_STAGING_H
#define KVFS_NODE_REPLICA_STAGING_H

#include "node/replica/replica.h"

/*
 * Replaces the request's delta list, if it has one, by the block list. Sets rq->lacks_blocks if an
 * origin cannot be read. Blocks on the disk. 0, an error recorded in rq, or -EINPROGRESS: see
 * replica_to_gather().
 */
int staging_expand(struct replica_request *rq);
/*
 * Verifies, stores and leases the request's block list; syncs it for a STAGE. root: a block that
 * must be here afterwards, or a hole. If that or a child is missing, nothing is stored and
 * rq->lacks_blocks is set. Call without the key's lock. 0, or an error recorded in rq.
 */
int staging_store(struct replica_request *rq, struct block_ref root);
/* True if some of the blocks that have arrived are compressed, and so more work than they seem. */
bool staging_has_compressed(const struct replica_request *rq);

#endif
