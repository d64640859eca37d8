/*
 * dead_scan.h - finds the runs of tombstones that listings may skip (dead_ranges.h), by walking
 * this node's keys and comparing each run with the other replicas. On the repair's loop.
 */
#ifndef KVFS_NODE_REPAIR_DEAD_SCAN_H
#define KVFS_NODE_REPAIR_DEAD_SCAN_H

#include "node/repair/repair_impl.h"

struct dead_scan;

int dead_scan_new(const struct repair_part *part, struct dead_scan **out); /* 0 or -ENOMEM */
void dead_scan_free(struct dead_scan *s);                                  /* NULL is allowed */
void dead_scan_stop(struct dead_scan *s); /* cancels; the work ends soon */
/* Starts a pass if one is due. Call it now and then while the node votes. */
void dead_scan_poll(struct dead_scan *s);

#endif
