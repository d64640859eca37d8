/* headroom.h - the last room on the disk, which a new snapshot leaves to clients. Any thread. */
#ifndef KVFS_NODE_REPLICA_HEADROOM_H
#define KVFS_NODE_REPLICA_HEADROOM_H

#include "node/replica/replica.h"

/* Starts as {0}. */
struct headroom {
    _Atomic uint64_t asked_us;   /* when the store last had room */
    _Atomic int64_t left;        /* bytes until it is asked again */
    _Atomic uint64_t recent_len; /* of the copies that came without a long pause */
};

/* Call for each ACCEPT, before it stores anything. 0, or -ENOSPC recorded in rq. May block. */
int headroom_check(struct replica_request *rq);

#endif
