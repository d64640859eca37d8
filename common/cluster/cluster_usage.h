/* cluster_usage.h - queries a cluster's usage and quotas, and formats quotas as JSON. */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_USAGE_H
#define KVFS_COMMON_CLUSTER_CLUSTER_USAGE_H

#include "common/base/json.h"
#include "common/client/usage/disk_query.h"
#include "common/client/usage/gather.h"
#include "common/client/usage/quota_query.h"
#include "common/cluster/cluster.h"

/* For cluster_run() and cluster_run_async(); ctx is a usage_gather, quota_query or disk_query. */
cluster_start_fn cluster_gather_usage, cluster_query_quotas, cluster_query_disks;

/* Reads the quotas' limits, without their usage, from a quorum. Blocks. 0 or -errno. */
int cluster_read_quotas(struct cluster *c, struct waiter *w, struct usage_table *out);

/*
 * apply() edits the sorted table on an I/O thread, and may be called more than once. If it returns
 * an error, nothing is changed.
 */
struct quota_change {
    int (*apply)(void *ctx, struct usage_table *quotas);
    void *ctx;
    uint64_t serial; /* output: the new table's serial number */
};
/* Blocks. 0, or the error of apply() or of the write. */
int cluster_change_quotas(struct cluster *c, struct quota_change *change, struct err *why);

/* Adds the member "quotas", with each quota within `scope` that is at least percent_min full. */
void quotas_json(struct json *j, const struct usage_table *quotas, struct span scope,
                 double percent_min);

#endif
