/*
 * lent_loops.h - event loops that a calling thread borrows and runs itself. Private to this folder.
 *
 * A call on an I/O thread wakes two threads more than its message needs. A lent loop has a client
 * and connections of its own, and shares all else with the I/O threads, so it runs the same
 * operations. It stands still between its loans, and is therefore only for operations that start no
 * background work.
 */
#ifndef KVFS_COMMON_CLUSTER_LENT_LOOPS_H
#define KVFS_COMMON_CLUSTER_LENT_LOOPS_H

#include <stdint.h>

struct cluster;
struct io;
struct lent_loops;

struct lent_loops *lent_loops_new(struct cluster *c); /* NULL: out of memory */
/* Cancels the tasks, and waits until all loops are back. This and the next accept NULL. */
void lent_loops_stop(struct lent_loops *all);
void lent_loops_free(struct lent_loops *all);
uint64_t lent_loops_n_requests(struct lent_loops *all); /* any thread */

/* Any thread. NULL: none is free, or the cluster is closing. */
struct io *lent_loop_take(struct lent_loops *all);
/*
 * Runs the loop until its task has ended, but only for a moment, and gives it back. A new thread
 * finishes what is still under way, such as a request that has lost to its hedge.
 */
void lent_loop_run(struct io *io);

#endif
