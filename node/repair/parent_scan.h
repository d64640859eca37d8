/*
 * parent_scan.h - a pass over this node's keys that gives their parents a record (parents.h). The
 * cleanup of a layout with PARENTS_KEPT waits for it. Runs on repair's loop.
 */
#ifndef KVFS_NODE_REPAIR_PARENT_SCAN_H
#define KVFS_NODE_REPAIR_PARENT_SCAN_H

#include "node/repair/repair_impl.h"

struct parent_scan;

int parent_scan_new(const struct repair_part *part, struct parent_scan **out); /* 0 or -ENOMEM */
/* Begins a pass, or resumes one that has failed, if one is due. Call it often while voting. */
void parent_scan_poll(struct parent_scan *s);
/*
 * Asks for another pass: that node has a new store, and may have lost the only copy of a record.
 * Only the end of the pass clears replica_has_replacement(), so a restart asks again.
 */
void parent_scan_repeat(struct parent_scan *s, unsigned node, uint64_t incarnation);
void parent_scan_stop(struct parent_scan *s); /* for good; the work ends soon */
void parent_scan_free(struct parent_scan *s); /* NULL is allowed */

#endif
