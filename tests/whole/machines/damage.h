/* damage.h - spoils stored data behind a node's back. */
#ifndef KVFS_TESTS_WHOLE_MACHINES_DAMAGE_H
#define KVFS_TESTS_WHOLE_MACHINES_DAMAGE_H

#include "tests/whole/world.h"

/* Flips a bit in a random block, small value or record. False: it has found none. Never waits. */
bool damage_disk(const struct node *n);

#endif
