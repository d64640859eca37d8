/* feed_barrier.h - waits for the change feed to catch up (docs/internals/cache-coherence.md). */
#ifndef KVFS_FS_LOCK_FEED_BARRIER_H
#define KVFS_FS_LOCK_FEED_BARRIER_H

#include "common/cluster/cluster.h"

/*
 * True once the mount has applied every change that a followed node stored before this call.
 * False if that cannot be shown: a node is too old or does not respond, or its feed is late.
 *
 * client: of the cluster's guest thread, which runs the feed. Blocks for one round trip, and for
 * 0.3 s at most, so do not call it on that thread.
 */
bool feed_barrier(struct cluster *cluster, struct client *client);

#endif
