/* trouble.h - the faults and membership changes under which links and renames are tried. */
#ifndef KVFS_TESTS_LIB_SIM_TROUBLE_H
#define KVFS_TESTS_LIB_SIM_TROUBLE_H

#include "tests/lib/sim/admin.h"
#include "tests/lib/sim/chaos.h"

enum trouble { NO_TROUBLE, FAULTS, FAULTS_AND_CHANGES };

struct troubles {
    struct chaos chaos;
    struct admin admin;
};

/* gap_us: between faults. lose, linger: per mille of packets. A killed client's calls time out. */
static inline void troubles_start(struct troubles *t, struct sim *sim, enum trouble trouble,
                                  uint64_t gap_us, unsigned lose, unsigned linger)
{
    t->chaos = (struct chaos){.sim = sim,
                              .faults = (CHAOS_WITHOUT_LOSS | CHAOS_WIPE) & ~CHAOS_SET_CLOCK,
                              .gap_us = gap_us,
                              .length_us = 200000,
                              .only_node = CHAOS_ANY_NODE,
                              .loss = 100,
                              .n_kills = 2};
    t->admin = (struct admin){.sim = sim, .n_left = 3, .gap_us = 200000};
    if (trouble == FAULTS_AND_CHANGES) {
        sim->opts.least_factor = 3;
        admin_start(&t->admin);
    }
    if (trouble != NO_TROUBLE) {
        sim->net = (struct sim_net){
            .delay_us = 1000, .lose = lose, .duplicate = 50, .linger = linger, .linger_us = 500000};
        chaos_start(&t->chaos);
    }
}

static inline void troubles_end(struct troubles *t, uint64_t seed)
{
    chaos_end(&t->chaos);
    admin_assert_finished(&t->admin, seed);
}

#endif
