/*
 * driver.h - takes the cluster beyond one layout. It proposes the next phase once the nodes have
 * done their parts, and adopts a layout whose proposer died before telling anybody.
 *
 * Every voting node has a driver. All but the first live one poll rarely.
 */
#ifndef KVFS_NODE_REPAIR_DRIVER_H
#define KVFS_NODE_REPAIR_DRIVER_H

#include "node/repair/repair_impl.h"

struct driver;

/* 0 or -ENOMEM. */
int driver_new(const struct repair_part *part, const struct layout *l, struct driver **out);
/* Notices nodes that have died, and an upgrade that calls for parent records. Call it often. */
void driver_poll(struct driver *d);
void driver_close(struct driver *d); /* cancels and frees it; NULL is allowed */
/* This node's copy of LAYOUT_KEY has changed: finds out soon whether it was chosen. */
void driver_check(struct driver *d);

#endif
