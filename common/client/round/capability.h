/* capability.h - the requests that only newer nodes support. A node announces them in its HELLO. */
#ifndef KVFS_COMMON_CLIENT_ROUND_CAPABILITY_H
#define KVFS_COMMON_CLIENT_ROUND_CAPABILITY_H

#include "common/proto/message.h"

enum capability {
    CAN_BOUND_WALKS = 1 << 0,     /* MSG_BOUNDED_WALK */
    CAN_REPORT_ROOM = 1 << 1,     /* MSG_RECLAIM and MSG_FIRST */
    CAN_FLUSH_FEED = 1 << 2,      /* MSG_FLUSH_FEED */
    CAN_PULL = 1 << 3,            /* MSG_FROM */
    CAN_OMIT_VALUES = 1 << 4,     /* MSG_CONDITIONAL */
    CAN_QUEUE = 1 << 5,           /* MSG_TURN */
    CAN_EXTEND_TURNS = 1 << 6,    /* TURN_EXTEND */
    CAN_LEND_FOR_ACCESS = 1 << 7, /* MSG_FOR_ACCESS */
    CAN_NOTE_UNSTAMPED = 1 << 8,  /* MSG_UNSTAMPED */
    CAN_SKIP_CACHE = 1 << 9,      /* MSG_UNCACHED */
    CAN_SHORTEN_BLOCKS = 1 << 10, /* MSG_DELTAS and MSG_EXCERPTS */
};

/* Returns a node's set of capabilities after this response, given the set before it. */
unsigned capabilities_after(unsigned before, const struct answer *a);

#endif
