/*
 * admin.h - random membership changes on a simulated cluster that has sim_opts.least_factor set.
 * Proposals race with each other and with the nodes, and their proposers may be killed.
 */
#ifndef KVFS_TESTS_LIB_SIM_ADMIN_H
#define KVFS_TESTS_LIB_SIM_ADMIN_H

#include "tests/lib/sim/sim.h"

struct admin {
    struct sim *sim;
    unsigned n_left; /* proposals still to make, not counting rivals and aborts */
    uint64_t gap_us; /* the longest pause between two */
    bool kills_node; /* one node dies for good, and is removed sooner or later */
    /* private: */
    struct timer tick;
    unsigned n_pending;
    bool misled; /* a proposal was reported as chosen, but was not */
};

/* Does nothing if the cluster's layout is fixed; nor does admin_finish(). */
void admin_start(struct admin *a);
/*
 * Call after the faults have ended. Removes a dead node, and waits until the layout is stable.
 * False: that does not happen, agreement has failed, or a node has kept a key of others.
 */
bool admin_finish(struct admin *a, struct err *why);
/* The same, but fails the running test. */
void admin_assert_finished(struct admin *a, uint64_t seed);

#endif
