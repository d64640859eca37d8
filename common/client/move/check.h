/*
 * check.h - the one way for a reader of markers, listings or cuts to ask about directory moves
 * (docs/internals/names.md, Meeting a move). It collects directories, and then waits until no move
 * leads from or to any of them.
 */
#ifndef KVFS_COMMON_CLIENT_MOVE_CHECK_H
#define KVFS_COMMON_CLIENT_MOVE_CHECK_H

#include "common/client/move/move.h"

/* For a request over HTTP or S3, whose client would give up after some 30 s. */
#define MOVE_PATIENCE_MS 20000U

/* {0} is empty, and waits for as long as a move advances. */
struct move_check {
    enum await_role role;
    uint32_t patience_ms; /* unless 0: fail with -EAGAIN after so long */
    /* The result. True: there was a move, so what was read before the check may be outdated. */
    bool met;
    struct buf dirs, path; /* private: what was added, and the last of the paths */
};
void move_check_fini(struct move_check *mc);

/* These copy their arguments. A lack of memory fails the check. */

/* Adds each directory at or above the key. Paths that are added in order share their reads. */
void move_check_path(struct move_check *mc, struct span key);
/* Adds a marker that was seen at this version. Any other version counts as a move. */
void move_check_seen(struct move_check *mc, struct span key, struct ballot version);
/* Adds the markers among a listing's entries that may be in a move. */
void move_check_listed(struct move_check *mc, struct span entries);

/*
 * True if a READ of a marker shows that a move is under way there, or may have taken the marker
 * away. A reader that sees no such marker above a key can do without a check.
 */
bool marker_hints_at_move(struct span key, const struct record *rec);

/*
 * Reads the markers, many at a time, waits for their moves, and completes abandoned ones. Sets
 * mc->met, and leaves the check empty for another use. A node does this for the directories above
 * the last path that the token may not read. An operation like those of core.h, without a deadline.
 * Further errors: -EOPNOTSUPP, if that node is too old; -EBUSY, only for AWAIT_IF_ABANDONED.
 */
struct op *client_check_moves(struct client *c, struct move_check *mc, op_done_fn *done, void *arg);

/* Returns a node's response to delegate_moves(). It tells nothing else about the directories. */
struct record move_check_verdict(bool met);

#endif
