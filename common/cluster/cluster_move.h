/* cluster_move.h - runs the check for directory moves (check.h) on an I/O thread. */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_MOVE_H
#define KVFS_COMMON_CLUSTER_CLUSTER_MOVE_H

#include "common/client/move/check.h"
#include "common/cluster/cluster.h"

/* The blocking form of client_check_moves(). Not for I/O threads; w may be NULL. */
int cluster_check_moves(struct cluster *c, struct move_check *mc, struct waiter *w,
                        struct err *why);
/* For cluster_run_async(), with a struct move_check. */
cluster_start_fn cluster_start_move_check;

#endif
