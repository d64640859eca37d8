/* findings.h - what the mirror of the disks can tell the other checks. */
#ifndef KVFS_TESTS_WHOLE_INVARIANTS_FINDINGS_H
#define KVFS_TESTS_WHOLE_INVARIANTS_FINDINGS_H

#include "tests/whole/sched/vt.h"

/* True if another mount has revoked the tenancy of this one. */
bool has_lost_tenancy(const struct vt_process *mount);
/* Runs `kvctl wait repaired`, and checks its promise if it succeeds. Only this one waits. */
void check_wait_for_repair(void);

#endif
