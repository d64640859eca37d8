/* delegate.h - has a node finish what others left half done, where our token may not. */
#ifndef KVFS_COMMON_CLIENT_ROUND_DELEGATE_H
#define KVFS_COMMON_CLIENT_ROUND_DELEGATE_H

#include "common/client/round/job.h"

/* A job that replaces *out by the settled record of the parent's key. */
struct op *delegate_settle(struct op *parent, struct record_copy *out, op_done_fn *done, void *arg);
/* A job that has a node run notes_resolve() for the parent's key. */
struct op *delegate_resolve(struct op *parent, op_done_fn *done, void *arg);
/* A job that has a node run parents_store() for the parent's key. */
struct op *delegate_parents(struct op *parent, op_done_fn *done, void *arg);

#endif
