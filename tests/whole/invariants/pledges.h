/* pledges.h - while any node has a shard in use, N nodes hold that block, pledged. */
#ifndef KVFS_TESTS_WHOLE_INVARIANTS_PLEDGES_H
#define KVFS_TESTS_WHOLE_INVARIANTS_PLEDGES_H

#include "common/ring/layout.h"
#include "tests/whole/world.h"

/* Checks the shards of a node whose disk was put back, and that votes again. */
void pledges_check_node(const struct node *n);
/* Checks all shards without the nodes that l removes. since_us: when `before` has begun. */
void pledges_check_removal(const struct layout *before, const struct layout *l, uint64_t since_us);
/*
 * Waits until kvctl reports that all is protected. From then on, what lost or removed disks have
 * held no longer counts. n: the node whose loss this ends, or NULL.
 */
void pledges_await_protection(const struct node *n);

#endif
