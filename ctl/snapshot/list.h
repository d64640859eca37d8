/* list.h - shows the catalog as far as the token may see it. Calls block; 0 or -errno. */
#ifndef KVFS_CTL_SNAPSHOT_LIST_H
#define KVFS_CTL_SNAPSHOT_LIST_H

#include "ctl/base/command.h"

/* With --json, prints the document of GET /snapshots. The cluster must be connected. */
int schedule_print(struct ctl *ctl, struct err *err);

#endif
