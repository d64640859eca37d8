/* cluster_usage.h - usage and quotas through a cluster, and as JSON. */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_USAGE_H
#define KVFS_COMMON_CLUSTER_CLUSTER_USAGE_H

#include "common/base/json.h"
#include "common/client/usage/disk_query.h"
#include "common/client/usage/gather.h"
#include "common/client/usage/quota_query.h"
#include "common/cluster/cluster.h"

/* For cluster_run() and cluster_run_async(); ctx is a usage_gather, quota_query or disk_query. */
cluster_start_fn cluster_gather_usage, cluster_query_quotas, cluster_query_disks;

/* Reads the table of quotas, which has no usage, from a quorum. Blocks. 0 or -errno. */
int cluster_read_quotas(struct cluster *c, struct waiter *w, struct usage_table *out);

/* Edits the sorted table. It runs on an I/O thread, perhaps again; an error changes nothing. */
struct quota_change {
    int (*apply)(void *ctx, struct usage_table *quotas);
    void *ctx;
    uint64_t serial; /* result: of the new table */
};
/* Blocks. 0, or the error of apply() or of the write. */
int cluster_change_quotas(struct cluster *c, struct quota_change *change, struct err *why);

/* Adds the member "quotas": those within the prefix `scope` that are at least so full. */
void quotas_json(struct json *j, const struct usage_table *quotas, struct span scope,
                 double percent_min);

#endif
