/* separation.h - --separate: turns a copy of a node's store into one of a new cluster. */
#ifndef KVFS_NODE_SEPARATION_H
#define KVFS_NODE_SEPARATION_H

#include "common/ring/config.h"
#include "node/store/store.h"

/*
 * Gives the store, which no replica may have open, the cluster id and the addresses of cfg. Does
 * nothing to a store that has this id already, or is new. Blocks on the disk; after a crash it can
 * be repeated. 0, or -errno with the reason in err.
 */
int separation_apply(struct store *store, const struct config *cfg, struct err *err);

#endif
