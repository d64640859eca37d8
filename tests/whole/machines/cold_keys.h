/*
 * cold_keys.h - an HTTP client whose keys rest between their changes. The workloads rewrite theirs
 * before repair, a move or the reaper could matter. Only invariants/ checks these keys.
 */
#ifndef KVFS_TESTS_WHOLE_MACHINES_COLD_KEYS_H
#define KVFS_TESTS_WHOLE_MACHINES_COLD_KEYS_H

/* Starts its threads. They end in PHASE_CALM, and count in world.n_faults until then. */
void cold_keys_start(void);

#endif
