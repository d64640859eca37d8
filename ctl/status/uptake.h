/*
 * uptake.h - waits until the nodes that are up apply a setting that has just been stored. Each has
 * its own copy, and would otherwise follow a little after the command has returned. Calls block.
 */
#ifndef KVFS_CTL_STATUS_UPTAKE_H
#define KVFS_CTL_STATUS_UPTAKE_H

#include "ctl/status/survey.h"

/* For the table of quotas with this serial. Gives up with a warning if the count takes long. */
void uptake_await_quotas(struct ctl *ctl, uint64_t serial);
/*
 * For the trash's policy with this serial. awaits_passes: also until they have erased what it gives
 * up. Needs an admin's token, and replaces the survey. 0 or -errno.
 */
int uptake_await_policy(struct ctl *ctl, uint64_t serial, bool awaits_passes, struct survey *s,
                        struct err *err);

#endif
