/* skip.h - moves an iterator past a range of keys that cannot be read. */
#ifndef KVFS_NODE_SALVAGE_SKIP_H
#define KVFS_NODE_SALVAGE_SKIP_H

#include "node/store/store.h"

/*
 * For an iterator that has failed after the key `last`: seeks to the nearest position above it that
 * is found to work. False if there is none. Blocks, for up to 512 seeks per byte of a key.
 */
bool skip_unreadable(struct store *s, struct store_iter *it, struct span last);

#endif
