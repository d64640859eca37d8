/*
 * saved_policy.h - what a full backup keeps of the trash's policy: mode, retention and exclusions,
 * encoded as a policy. No bytes are the default.
 */
#ifndef KVFS_CTL_BACKUP_SAVED_POLICY_H
#define KVFS_CTL_BACKUP_SAVED_POLICY_H

#include "ctl/base/connection.h"

/* Appends that of the cluster, with any token that has no prefix. Blocks. args: how to read. */
int saved_policy_read(struct cluster *c, struct read_args args, struct buf *out, struct err *why);
/*
 * Gives it to a cluster that still has the default, and blocks until its nodes apply it.
 * -EEXIST: an admin has changed that; -ENOMEDIUM: the cluster has no trash yet.
 */
int saved_policy_restore(struct ctl *ctl, struct span saved);
/* Prints its parts to stderr, as left out for this reason. */
void saved_policy_warn(struct span saved, const char *reason);

#endif
