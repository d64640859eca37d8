/*
 * identity.h - keeps a node from counting as another. A replica's number is fixed while it is open,
 * but one taken from cluster.json may not be the cluster's.
 */
#ifndef KVFS_NODE_REPLICA_IDENTITY_H
#define KVFS_NODE_REPLICA_IDENTITY_H

#include "common/ring/layout.h"

/*
 * The membership's check; arg is the replica. May read the store. 0: the process may adopt l;
 * -EAGAIN: on_rejoin() was called instead; -EMEDIUMTYPE: l is of another cluster; a store's error.
 */
int identity_check(void *arg, const struct layout *l, bool ours);

struct replica;

/* Begins replica_opts.discovery_us, if it applies to this store. Blocks on the disk. */
void identity_await_discovery(struct replica *r);

#endif
