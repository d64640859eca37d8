/* admin_changes.h - logs who has changed tokens, quotas, snapshots or the ring. Any thread. */
#ifndef KVFS_NODE_ACTIVITY_ADMIN_CHANGES_H
#define KVFS_NODE_ACTIVITY_ADMIN_CHANGES_H

#include "common/activity/actor.h"

bool admin_key_is_logged(struct span key);
/*
 * Logs each item that differs between two values of such a key. NULL stands for a value that is not
 * at hand; the line then names no item. Blocks only as the log does.
 */
void admin_changes_log(const struct actor *actor, struct span key, const struct value *before,
                       const struct value *after);

#endif
