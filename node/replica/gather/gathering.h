/*
 * gathering.h - fetches another node's copy, in whatever form, of blocks of which this node has a
 * shard. One thread at a time.
 */
#ifndef KVFS_NODE_REPLICA_GATHER_GATHERING_H
#define KVFS_NODE_REPLICA_GATHER_GATHERING_H

#include "common/client/round/core.h"
#include "common/proto/block.h"

struct gathering;

/*
 * Copies refs, which are up to BLOCK_FETCH_MAX. Borrows key, whose replicas are asked first; it may
 * be empty. NULL: out of memory.
 */
struct gathering *gathering_new(unsigned self, struct span key, struct span refs);
void gathering_free(struct gathering *g); /* accepts NULL */

/* A cluster_start_fn. Whatever its result, gathering_get() then tells what has come. */
struct op *gathering_start(struct client *c, void *gathering, op_done_fn *done, void *arg);
void gathering_skip(struct gathering *g); /* as if no node had responded */
bool gathering_has_run(const struct gathering *g);
/*
 * Sets *out to the copy of the i-th block, which is borrowed from g and not verified. -EBADMSG: no
 * member has one; -EAGAIN: a silent one may.
 */
int gathering_get(const struct gathering *g, unsigned i, struct span *out);

#endif
