/* removal.h - tells from two records of a key whether a write has taken a file from it. Pure. */
#ifndef KVFS_NODE_ACTIVITY_REMOVAL_H
#define KVFS_NODE_ACTIVITY_REMOVAL_H

#include "common/activity/deletion.h"

/*
 * A replica has stored rec in place of old, for the actor. True if that belongs in its deletion
 * log; *out then borrows from the arguments, and lacks only the time.
 */
bool removal_find(const struct actor *actor, struct span key, const struct record *old,
                  const struct record *rec, struct deletion_entry *out);

#endif
