/* cluster_catalog.h - the catalog by blocking calls, as in cluster.h. `why` explains an error. */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_CATALOG_H
#define KVFS_COMMON_CLUSTER_CLUSTER_CATALOG_H

#include "common/base/json.h"
#include "common/client/capture/catalog_io.h"
#include "common/cluster/cluster.h"

/* The caller finishes *out after a success. Before format 3 the catalog is empty. */
int cluster_read_catalog(struct cluster *c, struct waiter *w, struct catalog *out, struct err *why);
/* An error of the change itself leaves why as it is. */
int cluster_change_catalog(struct cluster *c, struct catalog_change change, struct waiter *w,
                           struct err *why);

/* Writes the document of GET /snapshots, as a token with this prefix may see it. */
void catalog_json(struct json *j, const struct catalog *c, struct span scope);

#endif
