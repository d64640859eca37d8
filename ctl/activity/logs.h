/* logs.h - fetches and merges the nodes' deletion logs. Calls block. */
#ifndef KVFS_CTL_ACTIVITY_LOGS_H
#define KVFS_CTL_ACTIVITY_LOGS_H

#include "common/activity/merged_log.h"
#include "ctl/activity/members.h"

/*
 * Fills *out, which starts as {0} and is finished even after an error, with the events of a key or
 * directory. Warns of nodes without a log, and of lost entries. Errors are those of members_get().
 */
int logs_fetch(struct members *m, struct span path, uint64_t since_us, struct merged_log *out,
               struct err *err);

#endif
