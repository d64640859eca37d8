/*
 * cluster_catalog.h - reads and changes the catalog of snapshots. These calls block, as those of
 * cluster.h do, and `why` explains an error.
 */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_CATALOG_H
#define KVFS_COMMON_CLUSTER_CLUSTER_CATALOG_H

#include "common/base/json.h"
#include "common/client/capture/catalog_io.h"
#include "common/cluster/cluster.h"

/* On success the caller owns *out. */
int cluster_read_catalog(struct cluster *c, struct waiter *w, struct catalog *out, struct err *why);
/* If `change` itself returns the error, *why is left unchanged. */
int cluster_change_catalog(struct cluster *c, struct catalog_change change, struct waiter *w,
                           struct err *why);

/* Writes the document of GET /snapshots, as a token with the prefix `scope` may see it. */
void catalog_json(struct json *j, const struct catalog *c, struct span scope);

#endif
