/* copy.h - copies one key from damaged stores, and verifies every byte on the way. */
#ifndef KVFS_NODE_SALVAGE_COPY_H
#define KVFS_NODE_SALVAGE_COPY_H

#include "node/store/store.h"

struct copier {
    struct store *target;
    struct store **sources; /* each block of a tree may come from any of them */
    unsigned n_sources;
};

/*
 * Replaces the target's key by `record`, which an iterator of `from` has found, and its value.
 * Moves `view`, a view of `from`. Blocks. 0; -EBADMSG: the value cannot be read whole, and the
 * target keeps its record; -ENOMEM; or the target's error.
 */
int copy_key(const struct copier *c, struct store *from, struct store_iter *view, struct span key,
             struct span record);

#endif
