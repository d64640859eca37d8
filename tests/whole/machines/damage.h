/* damage.h - spoils stored data behind a node's back. */
#ifndef KVFS_TESTS_WHOLE_MACHINES_DAMAGE_H
#define KVFS_TESTS_WHOLE_MACHINES_DAMAGE_H

#include "tests/whole/world.h"

/* Flips a bit in a random block, small value or record. False: it has found none. Never waits. */
bool damage_disk(const struct node *n);
/* True if any flipped bit is on the node's present disk. Never waits. */
bool damage_remains(const struct node *n);

#endif
