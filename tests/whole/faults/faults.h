/* faults.h - what goes wrong in a world. Each fault is a thread that causes it, and ends it. */
#ifndef KVFS_TESTS_WHOLE_FAULTS_FAULTS_H
#define KVFS_TESTS_WHOLE_FAULTS_FAULTS_H

enum fault_trait {
    NEEDS_MAJORITY = 1, /* it affects several nodes, or every link */
    DELAYS_LONG = 2,    /* it can hold a client's write back, or misdate it, by many seconds */
    LOSES_COPIES = 4,   /* see on_copies.c */
    DAMAGES_DATA = 8,
    SLOWS_TRANSFERS = 16,
    SKEWS_CLOCKS = 32, /* of the nodes */
    REVERTS_DISKS = 64,
    CHANGES_RING = 128,
};

/* Sets world.faults. */
void faults_draw(void);
/* False if one of the comma-separated texts of KVFS_SIM_FAULT is in the name of none of them. */
bool faults_are_wanted(void);
/* True if the world has a fault with any of these traits. */
bool faults_include(unsigned traits);
/* Begins faults for world.duration_us. They end in PHASE_CALM, when world.n_faults falls to 0. */
void faults_run(void);

#endif
