/*
 * cleanup.h - this node's part of LAYOUT_CLEANUP: it erases the keys of other nodes, and reports
 * that in HELLO. Steps block on the disk; one thread at a time.
 */
#ifndef KVFS_NODE_UPKEEP_CLEANUP_H
#define KVFS_NODE_UPKEEP_CLEANUP_H

#include "common/base/bg_task.h"
#include "node/replica/replica.h"

struct cleanup {
    struct replica *replica; /* borrowed, as is the clock */
    struct clock *clock;
    unsigned self;
    /* The rest starts as 0. */
    _Atomic int err;           /* of the last step; any thread may read it, and the next */
    _Atomic bool awaits_check; /* of its shards, and nothing else */
    struct erasure erasure;
    uint64_t begun_us;
};

/* Call it also when a layout has been installed. */
int cleanup_step(struct cleanup *c, struct bg_step *step);
void cleanup_fini(struct cleanup *c);

#endif
