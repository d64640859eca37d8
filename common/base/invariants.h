/* invariants.h - the switch for checks that cost too much for a release. */
#ifndef KVFS_COMMON_BASE_INVARIANTS_H
#define KVFS_COMMON_BASE_INVARIANTS_H

#include <stdbool.h>

/* True in a sanitized build. A test may set it before it starts any thread. */
extern bool checks_invariants;

#define IMPLIES(condition, consequence) (!(condition) || (consequence))

#endif
