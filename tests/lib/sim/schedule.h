/*
 * schedule.h - one run of a simulated cluster. Its network, faults and operations are drawn from a
 * seed.
 */
#ifndef KVFS_TESTS_LIB_SIM_SCHEDULE_H
#define KVFS_TESTS_LIB_SIM_SCHEDULE_H

#include <stdio.h>

#include "tests/lib/sim/chaos.h"
#include "tests/lib/sim/workload.h"

/* Schedules that make one kind of trouble likely. They are drawn alike with and without a lie. */
enum schedule_shape {
    SHAPE_ANY,
    /*
     * Messages are late by more than a node needs to restart, and operations wait for them. So what
     * was begun before a restart ends after it.
     */
    SHAPE_LATE,
    /* Deletes and pauses, in which tombstones grow old and are dropped; then late messages. */
    SHAPE_DROPS,
    /* The same, with writers that hear no answers for a while: they try again after the drop. */
    SHAPE_DEAF_WRITERS,
    /* One node keeps losing its disk, clocks jump, and news of old incarnations comes late. */
    SHAPE_LIVES,
    /* Like SHAPE_DROPS, but long enough for a store to be copied, changed and put back. */
    SHAPE_REVERTS,
};

/* What is not drawn from the seed. */
struct schedule {
    uint64_t seed;
    unsigned n_nodes, replication_factor;
    unsigned least_factor; /* if not 0, the membership changes; see sim_opts */
    bool dead_node;        /* with changes: one node is dead until it is removed */
    bool quiet;          /* no faults, and no message is lost: no operation may fail */
    unsigned faults;     /* enum chaos_fault; those not set never happen */
    bool one_in_trouble; /* only node 0 has faults, and no message is lost: no operation may fail */
    bool repair;         /* nodes repair, and all replicas must be equal in the end */
    bool everysec;       /* stores sync only now and then, so that a power loss loses something */
    enum schedule_shape shape;
    size_t padding; /* bytes, of each value. With odd seeds, the first large ones are flat */
    struct sim_lies lies;
};

struct schedule_result {
    bool good;
    unsigned n_broken;      /* keys whose history cannot be explained */
    unsigned n_outcomes[4]; /* of writes, by enum history_outcome */
    unsigned n_reads, n_reads_failed, n_faults, n_wiped, n_power_lost, n_damaged;
    unsigned n_reverted;
    unsigned most_wiped;   /* see chaos.h */
    unsigned n_superseded; /* nodes that stopped voting because of an earlier incarnation */
    unsigned n_while_moving; /* see workload.h */
    struct sim_steps steps;
    struct repair_progress repaired; /* sums over all nodes and all their starts */
    struct reservation_counts one_round;
    uint64_t converge_us;            /* from the end of all faults until all replicas were equal */
    uint64_t trace;                  /* of struct sim */
};

/* Runs one schedule and judges it. Prints to `out` what is wrong, and the seed. */
void schedule_run(const struct schedule *sc, FILE *out, struct schedule_result *result);

/*
 * Return the first seed and the number of schedules of a batch: KVFS_SIM_SEED and KVFS_SIM_COUNT,
 * else `usual` (a tenth of the schedules under a sanitizer or without KVFS_SIM_FULL=1).
 */
uint64_t schedule_first_seed(uint64_t usual);
unsigned schedule_count(unsigned usual);

#endif
