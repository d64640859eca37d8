/* cluster_trash.h - reads the trash (client/trash/scan.h), for callers that may block. */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_TRASH_H
#define KVFS_COMMON_CLUSTER_CLUSTER_TRASH_H

#include "common/client/trash/scan.h"
#include "common/cluster/cluster.h"

/*
 * As trash_scan_next(), but fetches the pages, and so fails as client_scan_trash() does, with a
 * text in why. The waiter may be NULL.
 */
int cluster_next_removal(struct cluster *cluster, struct trash_scan *s, struct waiter *waiter,
                         struct trash_event *out, struct err *why);
/*
 * -ENOMEDIUM: there is no trash yet. An admin turns it on or off as the last step of an upgrade, so
 * 0 also tells that no node or gateway of 0.11.0 is left. Blocks.
 */
int cluster_check_trash(struct cluster *cluster, struct err *why);

#endif
