/*
 * pieces.h - tells which staged trees a commit has made redundant.
 *
 * A client stages a large value in pieces, each a tree with a series of block names of its own. The
 * committed tree shares their subtrees, but not their roots, whose leases therefore outlive it. A
 * piece belongs to the last series whose index blocks have named blocks of its owner.
 *
 * A piece that is not recorded, for lack of memory, just keeps its lease. The caller locks.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_PIECES_H
#define KVFS_NODE_REPLICA_TABLES_PIECES_H

#include "common/base/id_map.h"
#include "common/proto/block.h"

/* Starts as {0}. */
struct pieces {
    struct id_map owners; /* by the id of a piece's root */
    size_t n;
};

void pieces_add(struct pieces *p, uint64_t id, struct block_ref root);
void pieces_remove(struct pieces *p, uint64_t id); /* if it is one */
/* Passes the pieces that these new blocks build on to the series of those. */
void pieces_adopt(struct pieces *p, const struct block *blocks, unsigned n);
/* Removes the pieces that have gone into this tree, and calls fn with the id of each. */
void pieces_commit(struct pieces *p, struct block_ref root, void (*fn)(void *arg, uint64_t id),
                   void *arg);
void pieces_fini(struct pieces *p);

#endif
