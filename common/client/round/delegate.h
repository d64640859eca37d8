/*
 * delegate.h - asks a node to make a write that this client needs, but that its token forbids. Each
 * function starts a job (job.h) on the key of the operation `parent`.
 */
#ifndef KVFS_COMMON_CLIENT_ROUND_DELEGATE_H
#define KVFS_COMMON_CLIENT_ROUND_DELEGATE_H

#include "common/client/round/job.h"

/* Has a node settle the key, and replaces *out with the settled record. */
struct op *delegate_settle(struct op *parent, struct record_copy *out, op_done_fn *done, void *arg);
/* Has a node run notes_resolve() for the key. */
struct op *delegate_resolve(struct op *parent, op_done_fn *done, void *arg);
/* Has a node run parents_store() for the key. */
struct op *delegate_parents(struct op *parent, op_done_fn *done, void *arg);
/*
 * Has a node run client_check_moves() for the directories above the key, and replaces *out with its
 * move_check_verdict(). The node responds as soon as it sees a move advance, and otherwise
 * waits for wait_us before it takes over. -EOPNOTSUPP: it is too old for that.
 */
struct op *delegate_moves(struct op *parent, uint64_t wait_us, struct record_copy *out,
                          op_done_fn *done, void *arg);

#endif
