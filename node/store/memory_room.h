/*
 * memory_room.h - how much more the memory store may take, so that the kernel does not kill the
 * node. Part of the memory is kept for requests and deletions. Any thread; calls may read /proc.
 */
#ifndef KVFS_NODE_STORE_MEMORY_ROOM_H
#define KVFS_NODE_STORE_MEMORY_ROOM_H

#include "node/store/store.h"

/* Starts as {0}. */
struct memory_room {
    _Atomic int64_t credit; /* bytes that may be taken before the memory is measured again */
};

bool memory_room_take(struct memory_room *room, uint64_t len); /* false: it does not fit */
void memory_room_measure(struct store_stats *out);             /* sets the fields disk_* */
/* The store's reserve_lends(). */
bool memory_room_lends(struct store *s, uint64_t len, struct reserve_floor floor);

#endif
