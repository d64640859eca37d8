/* faults.h - what goes wrong in a world. Each fault is a thread that causes it, and ends it. */
#ifndef KVFS_TESTS_WHOLE_FAULTS_FAULTS_H
#define KVFS_TESTS_WHOLE_FAULTS_FAULTS_H

#include <stdbool.h>

/* Sets world.faults. */
void faults_draw(void);
/* True if the world has no fault that makes a short --tombstone-age unsafe. */
bool faults_keep_delays_short(void);
bool faults_damage_data(void);
/* Begins faults for world.duration_us. They end in PHASE_CALM, when world.n_faults falls to 0. */
void faults_run(void);

#endif
