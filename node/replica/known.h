/* known.h - the incarnations of other nodes that a response names (docs/formats.md). */
#ifndef KVFS_NODE_REPLICA_KNOWN_H
#define KVFS_NODE_REPLICA_KNOWN_H

#include "node/replica/replica.h"

/*
 * Sets a->known and a->n_known of a response whose other fields are set. key: what it is about;
 * empty: any key. a->known borrows from *own, which the caller finishes. 0 or -ENOMEM.
 */
int known_fill(const struct replica_request *rq, struct span key, struct answer *a,
               struct buf *own);

#endif
