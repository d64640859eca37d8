/* scenario.h - the course of one seed's run. */
#ifndef KVFS_TESTS_WHOLE_SCENARIO_H
#define KVFS_TESTS_WHOLE_SCENARIO_H

/* The first thread of vt_run(). Returns if all checks have passed. */
void scenario_run(void *unused);

#endif
