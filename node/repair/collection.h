/* collection.h - the thread that calls replica_collect(), at the pace that it asks for. */
#ifndef KVFS_NODE_REPAIR_COLLECTION_H
#define KVFS_NODE_REPAIR_COLLECTION_H

#include "node/replica/replica.h"

struct collection;

int collection_start(struct replica *r, struct collection **out); /* borrows r; 0 or -errno */
void collection_stop(struct collection *c); /* joins the thread and frees c; accepts NULL */

#endif
