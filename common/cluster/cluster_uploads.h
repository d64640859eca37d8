/* cluster_uploads.h - the blocking form of uploads.h. */
#ifndef KVFS_COMMON_CLUSTER_CLUSTER_UPLOADS_H
#define KVFS_COMMON_CLUSTER_CLUSTER_UPLOADS_H

#include "common/client/keys/uploads.h"
#include "common/cluster/cluster.h"

/* Not for I/O threads. w may be NULL, and `why` explains an error. */
int cluster_sweep_uploads(struct cluster *c, struct upload_sweep *s, struct waiter *w,
                          struct err *why);

#endif
