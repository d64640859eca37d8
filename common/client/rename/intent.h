/*
 * intent.h - the client's side of the rename protocol (docs/internals/names.md, Rename).
 *
 *   transaction.c    claims the sources and writes the target
 *   read_intent.c    a READ that meets an intent or follows a forward
 *   write_intent.c   a WRITE that meets an intent
 *   intent.c         removes intents from their sources
 */
#ifndef KVFS_COMMON_CLIENT_RENAME_INTENT_H
#define KVFS_COMMON_CLIENT_RENAME_INTENT_H

#include "common/client/register/hooks.h"
#include "common/client/rename/outcomes.h"

/* Returns the intent in a record of the op's key, borrowing from both. Id none: there is none. */
struct rename_ref intent_in(const struct op *op, const struct record *rec);
/* Returns the outcome as far as it is known here, and how long ago the intent was first met. */
enum rename_outcome intent_meet(struct client *c, struct rename_ref ref, uint64_t *age_us);
void intent_decided(struct client *c, struct rename_ref ref, enum rename_outcome outcome);
/* Call when a record of the source was chosen after the intent, and without it. */
void intent_cleared(struct client *c, struct rename_ref ref);

enum clear_urgency {
    CLEARS_AT_ONCE,
    CLEARS_LATE,    /* after a pause, in which the next write of the key may do it */
    CLEARS_IF_IDLE, /* likewise, unless many are under way: it is another client's intent */
};
/* Removes an intent in the background, aborting its rename if that is pending. Best effort. */
void intent_clear_soon(struct client *c, struct rename_ref ref, enum clear_urgency urgency);
/* A job that removes the intent of a committed rename. Copies ref. */
struct op *intent_clear(struct client *c, struct rename_ref ref, op_done_fn *done, void *arg);

/* A job that clears the intents of the receipts under the parent's key, so that they may go. */
struct op *receipts_confirm(struct op *parent, const struct record *target, op_done_fn *done,
                            void *arg);
/* The same, which also removes the record's own intent, aborting a rename that stays pending. */
struct op *notes_resolve(struct op *parent, const struct record *rec, op_done_fn *done, void *arg);

/* These are register_hooks, as is receipts_confirm(). */
bool read_resolve_intent(struct read_op *rd);
bool read_follow_forward(struct read_op *rd);
bool write_resolve_intent(struct write_op *w);
void write_intent_chosen(struct write_op *w);

void read_again(struct read_op *rd);   /* begins another try from the loop */
void read_move_on(struct read_op *rd); /* the same, under the key res.moved_to */

#endif
