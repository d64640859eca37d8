/* publishing.h - gives a pod its volume, and mounts that first if need be. */
#ifndef KVFS_CSI_PLUGIN_PUBLISHING_H
#define KVFS_CSI_PLUGIN_PUBLISHING_H

#include "csi/plugin/volumes.h"

/* v must be locked, refreshed and staged. Blocks, and can be repeated. 0, or -errno with *why. */
int publishing_add(struct volume *v, const struct volume_request *r, struct err *why);

#endif
