/*
 * lookups.h - decides how long a process waits for the first lookups of its nodes' names. That time
 * counts towards no timeout, but a name that no quorum needs is not waited for.
 * Private to common/cluster. Any thread.
 */
#ifndef KVFS_COMMON_CLUSTER_LOOKUPS_H
#define KVFS_COMMON_CLUSTER_LOOKUPS_H

#include "common/cluster/cluster.h"

#define LOOKUP_STEP_MS 250U /* between two checks by whoever waits for delayed nodes */

/*
 * Starts all lookups at once, and blocks until the names of a quorum are resolved, or cannot be, or
 * a stop signal is pending. That takes at most RESOLVER_PATIENCE_US.
 */
void lookups_await(const struct cluster_opts *opts, const struct layout *l);
/* True if the lookup of this node's name may be why it has not responded yet. Does not block. */
bool lookups_delay_node(const struct cluster_opts *opts, const struct layout *l, unsigned node);
/* The same for any node. Starts all lookups. */
bool lookups_delay_any(const struct cluster_opts *opts, const struct layout *l);

#endif
