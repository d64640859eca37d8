/* batch.h - runs many schedules of one kind, with consecutive seeds. Each must be good. */
#ifndef KVFS_TESTS_LIB_SIM_BATCH_H
#define KVFS_TESTS_LIB_SIM_BATCH_H

#include "tests/lib/sim/schedule.h"

/* Sums over a batch. */
struct totals {
    unsigned n_schedules;
    unsigned n_outcomes[4], n_reads, n_reads_failed, n_faults, n_wiped, n_power_lost, n_damaged;
    unsigned n_reverted;
    unsigned most_wiped; /* the highest of a schedule */
    struct reservation_counts one_round;
    struct repair_progress repaired;
    uint64_t converge_us, converge_most_us;
};

/*
 * Runs `usual` schedules like sc, or as many as the environment asks for (schedule.h). Fails the
 * test at the first bad one, and names its seed. A batch that did nothing fails as well.
 */
struct totals batch_run(struct schedule sc, unsigned usual);

#endif
