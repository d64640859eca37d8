/* readable_parts.h - what can be read of a damaged store, as up to two read-only stores. */
#ifndef KVFS_NODE_STORE_READABLE_PARTS_H
#define KVFS_NODE_STORE_READABLE_PARTS_H

#include "node/store/store.h"

#define READABLE_PARTS_MAX 2u

struct readable_parts {
    struct store *listed; /* the tables that the MANIFEST names, and the logs; or NULL */
    struct store *intact; /* all intact tables, and the logs; NULL if it fails or is not needed */
    bool lists_all;       /* `listed` omits no table, so a key that it reads as absent is deleted */
    struct err gap;       /* why writes may be missing where no read fails, or "" */
    uint64_t features;    /* the set that its records may need (feature.h) */
};

#endif
