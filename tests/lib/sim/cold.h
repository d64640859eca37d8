/* cold.h - keys that are written once, before any fault, and must still be there in the end. */
#ifndef KVFS_TESTS_LIB_SIM_COLD_H
#define KVFS_TESTS_LIB_SIM_COLD_H

#include "tests/lib/sim/sim.h"

/* Writes n keys, each until it is acknowledged, and adds them to those that the sim checks. */
void cold_write(struct sim *s, unsigned n);
/* Returns a hash of the newest version of each key. */
uint64_t cold_versions(struct sim *s, unsigned n);
/* True if every replica has what was written to the n keys. All nodes must be up and whole. */
bool cold_intact(struct sim *s, unsigned n, struct err *why);

#endif
