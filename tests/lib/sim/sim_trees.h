/*
 * sim_trees.h - inspects the block trees in a memory store. Shares no traversal code with the
 * product, whose results it checks. Sets of references are bufs, for block_ref_at().
 */
#ifndef KVFS_TESTS_LIB_SIM_SIM_TREES_H
#define KVFS_TESTS_LIB_SIM_SIM_TREES_H

#include "node/store/store.h"

bool sim_refs_contain(struct span refs, struct block_ref ref);
/* Appends the stored bytes of a block, unverified. Returns false if it is absent. */
bool sim_block_read(struct store *s, struct block_ref ref, struct buf *out);
/* Adds the blocks of a tree to a set. Returns false if a new one is missing or corrupt. */
bool sim_tree_collect(struct store *s, struct block_ref root, struct buf *refs);
/*
 * True if the store has the root of every record and the children of every index block, except for
 * those in `lost`.
 */
bool sim_trees_closed(struct store *s, struct span lost, struct err *why);
/* Returns the number of stored blocks that no record leads to. */
unsigned sim_trees_n_garbage(struct store *s);

#endif
