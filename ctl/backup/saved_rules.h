/* saved_rules.h - the expiry rules in a full backup, as a list (expiry_rules.h). Calls block. */
#ifndef KVFS_CTL_BACKUP_SAVED_RULES_H
#define KVFS_CTL_BACKUP_SAVED_RULES_H

#include "common/cluster/cluster.h"

/* args says how to read, whatever its key. 0, or -errno with a text in why. */
int saved_rules_read(struct cluster *c, struct read_args args, struct buf *out, struct err *why);
/*
 * Disables the rules whose date has come, and says so on stderr. -EEXIST: the cluster has had rules
 * of its own; -ENOMEDIUM: it has no trash yet.
 */
int saved_rules_restore(struct cluster *c, struct span saved);
/* Prints those rules to stderr that `own` lacks, as left out. Returns their number. */
size_t saved_rules_warn(struct span saved, struct span own, const char *reason);

#endif
