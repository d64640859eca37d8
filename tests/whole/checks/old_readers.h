/* old_readers.h - the faults end before a default lease of blocks does, so this outlasts one. */
#ifndef KVFS_TESTS_WHOLE_CHECKS_OLD_READERS_H
#define KVFS_TESTS_WHOLE_CHECKS_OLD_READERS_H

#include "tests/whole/workloads/program.h"

/* Files that were replaced or deleted must stay readable. p is on a healthy cluster's root. */
void check_old_readers(struct program *p);

#endif
