/* probe.h - asks a volume's mount whether it works, and how full it is. */
#ifndef KVFS_CSI_PLUGIN_PROBE_H
#define KVFS_CSI_PLUGIN_PROBE_H

#include <sys/statfs.h>

#include "csi/plugin/volumes.h"

#define PROBE_REMOVED "the volume's directory was removed or renamed"

/*
 * v must be mounted. Blocks for a few seconds at most. 0, or -errno with *why; -ETIMEDOUT in an
 * outage, and -ESTALE for PROBE_REMOVED. Even then, *out is written if the mount has responded.
 */
int probe_volume(const struct volume *v, struct statfs *out, struct err *why);

#endif
