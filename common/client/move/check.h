/*
 * check.h - the one way for a reader of markers, listings or cuts to ask about directory moves
 * (docs/internals/names.md, Meeting a move). The caller collects directories (move_check.h), and
 * this waits until no move leads from or to any of them.
 */
#ifndef KVFS_COMMON_CLIENT_MOVE_CHECK_H
#define KVFS_COMMON_CLIENT_MOVE_CHECK_H

#include "common/client/move/move.h"

/*
 * Reads the markers, many at a time, waits for their moves, and completes abandoned ones. Sets
 * mc->met, and leaves the check empty for another use. A node does this for the directories above
 * the last path that the token may not read. An operation like those of core.h, without a deadline.
 * Further errors: -EOPNOTSUPP, if that node is too old; -EBUSY, only for AWAIT_IF_ABANDONED.
 */
struct op *client_check_moves(struct client *c, struct move_check *mc, op_done_fn *done, void *arg);

/*
 * client_list(), once no move leads from or to a directory above or in the page. Waits for
 * MOVE_PATIENCE_MS at a time. Borrows args until done().
 */
struct op *client_list_at_rest(struct client *c, const struct list_args *args, list_done_fn *done,
                               void *arg);

/* Returns a node's response to delegate_moves(). It tells nothing else about the directories. */
struct record move_check_verdict(bool met);

#endif
