/* cluster_move.h - runs the check for directory moves (check.h) on an I/O thread. */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_MOVE_H
#define KVFS_COMMON_CLUSTER_CLUSTER_MOVE_H

#include "common/client/move/check.h"
#include "common/cluster/cluster.h"

/* The blocking form of client_check_moves(). Not for I/O threads; w may be NULL. */
int cluster_check_moves(struct cluster *c, struct move_check *mc, struct waiter *w,
                        struct err *why);

struct move_call {
    struct move_check check;
    struct run_args run; /* private */
};
/*
 * The same from any thread. Borrows *call until done(), which must not block, and which this calls
 * itself if the check is empty or cannot start. The owner finishes the check.
 */
void cluster_check_moves_async(struct cluster *c, struct move_call *call, op_done_fn *done,
                               void *arg);

#endif
