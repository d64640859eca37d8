/*
 * recovery.h - takes a node with a new store to the point where it votes: finds out what the others
 * know of it, and copies what they hold (docs/internals/repair.md).
 */
#ifndef KVFS_NODE_REPAIR_RECOVERY_H
#define KVFS_NODE_REPAIR_RECOVERY_H

#include "node/repair/repair_impl.h"

struct recovery;

/* done(arg): the node votes now. Called from the loop. */
int recovery_new(const struct repair_part *part, void (*done)(void *arg), void *arg,
                 struct recovery **out);
void recovery_free(struct recovery *rc); /* NULL is allowed */
void recovery_stop(struct recovery *rc); /* cancels; the work ends soon */

/* Starts over in a new layout; what was copied stays. 0, or -ENOMEM: try again. */
int recovery_set_layout(struct recovery *rc, const struct layout *l);
/*
 * Takes a result of the prober, also about this node itself. Once the recovery is done, this only
 * watches for incarnations: a node that hears of a later store of its own stops voting, and
 * recovery_is_done() is false again.
 */
void recovery_on_hello(struct recovery *rc, unsigned node, const struct hello_result *res);

bool recovery_is_done(const struct recovery *rc);
/* Fills recovering, n_found, n_done and waits_for. */
void recovery_progress(const struct recovery *rc, struct repair_progress *out);

#endif
