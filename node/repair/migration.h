/*
 * migration.h - this node's part of LAYOUT_MOVING: it copies the keys that are its own in the next
 * ring. A migration belongs to one epoch.
 */
#ifndef KVFS_NODE_REPAIR_MIGRATION_H
#define KVFS_NODE_REPAIR_MIGRATION_H

#include "node/repair/repair_impl.h"

struct migration;

/* For a node that votes. 0 or -ENOMEM. */
int migration_new(const struct repair_part *part, const struct layout *l, struct migration **out);
void migration_close(struct migration *m); /* cancels and frees it; NULL is allowed */

/* Begins or resumes once part->peers has enough voting nodes. Call it after each probe. */
void migration_poll(struct migration *m);
/* Gives the replica the progress to report in HELLO, and fills out->move_waits_for. */
void migration_report(const struct migration *m, struct repair_progress *out);

#endif
