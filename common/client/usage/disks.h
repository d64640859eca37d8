/*
 * disks.h - how much more the nodes' disks take, by the health table. A write needs room on a
 * majority of its replicas, so one large disk adds nothing. Any thread; never blocks.
 */
#ifndef KVFS_COMMON_CLIENT_USAGE_DISKS_H
#define KVFS_COMMON_CLIENT_USAGE_DISKS_H

#include "common/client/round/health.h"

/* A write that leaves this much room needs no fresh figures from the nodes. */
#define DISKS_AMPLE_ROOM (UINT64_C(64) << 20)

/* Returns the bytes that can be written to this key; UINT64_MAX if its replicas have not said. */
uint64_t disks_room_for(const struct health *h, struct span key);
/* Says that there is too little, with the remedy if parity is the cause. Returns -ENOSPC. */
int disks_refuse(const struct health *h, struct span key, struct err *why);

/* In bytes of one copy, for data that spreads over the ring, until a replica set is full. */
struct capacity {
    uint64_t total;
    uint64_t free; /* including the nodes' reserves */
    uint64_t room; /* what new data may take */
};
struct capacity disks_capacity(const struct health *h); /* all zero if it is not known */

#endif
