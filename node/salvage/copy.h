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
 * Replaces the target's key by the one in `from`. Blocks. 0; -EBADMSG: it cannot be read whole, and
 * the target keeps its record; -ENOMEM; or the target's error.
 */
int copy_key(const struct copier *c, struct store *from, struct span key);

#endif
