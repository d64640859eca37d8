/* findings.h - what the mirror of the disks can tell the checks of errors. Nothing waits. */
#ifndef KVFS_TESTS_WHOLE_INVARIANTS_FINDINGS_H
#define KVFS_TESTS_WHOLE_INVARIANTS_FINDINGS_H

#include "tests/whole/sched/vt.h"

/* True if another mount has revoked the tenancy of this one. */
bool has_lost_tenancy(const struct vt_process *mount);

#endif
