/*
 * freshness.h - the replica's exchange of marks (marks.h) in HELLO, and whether it may serve.
 * Private to the replica; replica.h declares the rest of freshness.c.
 *
 *   CHECKING --> FRESH      every peer has confirmed this start, or cannot be asked
 *       '----------'--> REVERTED, until the replica is opened again and recovers
 *
 * A copy of a store may run beside the real node. So a process neither tells its marks nor takes a
 * new incarnation until a peer has reached it, which shows that it has the member's address.
 */
#ifndef KVFS_NODE_REPLICA_FRESHNESS_H
#define KVFS_NODE_REPLICA_FRESHNESS_H

#include "node/replica/replica.h"

/* Opens r->marks, before the incarnations. Blocks on the disk. 0, or -errno with a text in err. */
int freshness_open(struct replica *r, struct err *err);
void freshness_begin(struct replica *r); /* after the incarnations */

/* Takes the mark in a peer's HELLO, whose incarnation is stored already. 0 or -ENOMEM. */
int freshness_on_hello(struct replica *r, const struct layout *l, const struct message *hello);
/* Returns the mark of the peer's voting incarnation; 0: none. */
uint64_t freshness_remembered(const struct replica *r, const struct layout *l, unsigned node);

#endif
