/* warming.h - lets a key cache ask for a delegation, without the calls that would cause that. */
#ifndef KVFS_TESTS_LIB_UNIT_WARMING_H
#define KVFS_TESTS_LIB_UNIT_WARMING_H

#include "common/keycache/keycache.h"

/* Counts as one change in the directory. True: it is delegated. */
bool keycache_warm(struct keycache *kc, struct span dir);

#endif
