/* parallel.h - asks several nodes at once, so that a silent one delays no other. */
#ifndef KVFS_CTL_BASE_PARALLEL_H
#define KVFS_CTL_BASE_PARALLEL_H

#include "common/ring/layout.h"

/*
 * Calls ask() for each member, on a thread of its own or, if none can be started, on this one.
 * Blocks until all have returned.
 */
void parallel_ask_members(const struct layout *l, void (*ask)(void *ctx, unsigned node), void *ctx);

#endif
