/* mount_check.h - checks that a mount works. Calls block for a limited time, even if it hangs. */
#ifndef KVFS_CTL_DEPLOY_MOUNT_CHECK_H
#define KVFS_CTL_DEPLOY_MOUNT_CHECK_H

#include "common/ring/config.h"
#include "ctl/deploy/outcome.h"

/* True if the process behind a kvfs mount has died. A mount that hangs is not dead. */
bool mount_check_is_dead(const char *path);
/* Checks that the mount belongs to the cluster of the installed cfg, and can list its root. */
enum outcome mount_check(const struct config *cfg, const char *path, struct err *err);
/* Checks that a mount with this token would reach a quorum. Never OUTCOME_BROKEN. */
enum outcome mount_check_cluster(const struct config *cfg, const char *token_file, struct err *err);

#endif
