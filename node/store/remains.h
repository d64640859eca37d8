/* remains.h - what can be read of a damaged store, as up to two stores that are only read. */
#ifndef KVFS_NODE_STORE_REMAINS_H
#define KVFS_NODE_STORE_REMAINS_H

#include "node/store/store.h"

#define REMAINS_STORES_MAX 2u

struct remains {
    struct store *listed; /* the tables that the MANIFEST names, and the logs; or NULL */
    struct store *intact; /* all intact tables, and the logs; NULL if it fails or is not needed */
    bool lists_all;       /* `listed` omits no table, so a key that it reads as absent is deleted */
    struct err gap;       /* why writes may be missing where no read fails, or "" */
};

#endif
