/* cache_report.h - the status of a cluster's key cache, as JSON and as metrics. Any thread. */
#ifndef KVFS_COMMON_CLUSTER_CACHE_REPORT_H
#define KVFS_COMMON_CLUSTER_CACHE_REPORT_H

#include "common/base/json.h"
#include "common/cluster/cluster.h"

/* Adds the member "write_behind", which umount.fuse.kvfs looks for, to an open object. */
void cache_report_json(struct json *j, struct cluster *c, bool shows_keys);
/* Appends the cache's metrics, which are all 0 if the cluster has no key cache. */
void cache_report_metrics(struct buf *out, struct cluster *c);

#endif
