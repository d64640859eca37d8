/*
 * chaos.h - faults at random times: crashes, freezes, cut links, clocks that jump. In a cluster
 * that repairs itself also lost disks, power losses and damaged records, but never on so many
 * replicas at once that acknowledged data would be gone.
 */
#ifndef KVFS_TESTS_LIB_SIM_CHAOS_H
#define KVFS_TESTS_LIB_SIM_CHAOS_H

#include <limits.h>

#include "tests/lib/sim/sim.h"

enum chaos_fault {
    CHAOS_CRASH_NODE = 1,
    CHAOS_FREEZE_NODE = 2,
    CHAOS_FREEZE_CLIENT = 4,
    CHAOS_CUT = 8, /* between one process and one node, in one direction or both */
    CHAOS_SET_CLOCK = 16,
    CHAOS_KILL_CLIENT = 32,   /* for good */
    CHAOS_CRASH_WRITING = 64, /* a node dies during its next write, which may be torn */
    CHAOS_ISOLATE = 128,      /* a node from all others and all clients, in one direction or both */
    CHAOS_WIPE = 256,         /* a crash and an empty disk */
    CHAOS_LOSE_POWER = 512,   /* a crash that loses what was not synced */
    CHAOS_DAMAGE = 1024,      /* one flipped bit in what a node has of a key */
    CHAOS_WITHOUT_LOSS = 255,
    CHAOS_ALL = 2047,
    /* Copies a node's disk, or puts it back once peers can tell. That takes seconds of writes. */
    CHAOS_REVERT = 2048,
    CHAOS_FILL = 4096, /* a disk becomes full, or has room again */
};

#define CHAOS_ANY_NODE UINT_MAX

struct chaos {
    struct sim *sim;
    unsigned faults;    /* those that may happen */
    uint64_t gap_us;    /* mean time between two faults */
    uint64_t length_us; /* most faults last up to this long */
    unsigned burst;     /* per mille of faults after which the next comes within length_us */
    unsigned only_node; /* faults of nodes hit only this one, or CHAOS_ANY_NODE */
    unsigned loss;      /* how often a drawn fault that loses data takes place, per mille */
    unsigned n_kills;   /* clients that may still be killed */
    unsigned n_faults;  /* so far */
    unsigned n_wiped, n_power_lost, n_damaged, n_reverted;   /* of n_faults */
    unsigned most_wiped; /* nodes without their data at once, at most */
    void (*on_kill)(struct chaos *c, struct sim_client *cl); /* cl was just killed */
    struct timer tick;
};

/* Set the fields above `tick` first. */
void chaos_start(struct chaos *c);
/*
 * Ends all faults, starts the nodes that are down, and causes no new faults. The network loses
 * nothing any more, but packets that linger in it still arrive.
 */
void chaos_end(struct chaos *c);

#endif
