/*
 * node.h - the operations of CSI's Node service. Any thread may call them. They block for about
 * --timeout at most, can be repeated, and return 0, or -errno with *why.
 */
#ifndef KVFS_CSI_PLUGIN_NODE_H
#define KVFS_CSI_PLUGIN_NODE_H

#include <sys/statfs.h>

#include "csi/plugin/volumes.h"

struct volume_stats {
    bool is_abnormal;
    struct err condition;
    struct statfs usage; /* zero if the mount has not responded */
};

/* Stages, unstages, publishes or unpublishes. */
int node_change(struct plugin *p, enum request_kind kind, const struct volume_request *r,
                struct err *why);
int node_stats(struct plugin *p, const struct volume_request *r, struct volume_stats *out,
               struct err *why);

#endif
