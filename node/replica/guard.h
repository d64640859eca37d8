/*
 * guard.h - keeps a request within the scope of its token, and from harming what keys share:
 * ballot counters and blocks. Any thread. All checks return 0 or an error recorded in rq.
 */
#ifndef KVFS_NODE_REPLICA_GUARD_H
#define KVFS_NODE_REPLICA_GUARD_H

#include "node/replica/replica.h"

int guard_check_head(struct replica_request *rq);
/* Refuses to replace a stored block by other bytes. Blocks on the disk. */
int guard_check_blocks(struct replica_request *rq, const struct block *blocks, unsigned n);
/* Refuses an inline value of LAYOUT_KEY that no node could adopt: it would block all changes. */
int guard_check_layout(struct replica_request *rq);
/* Notes a node's promise floor: every token may use the counters that it has reached. */
void guard_note_floor(struct replica *r, uint64_t floor);

#endif
