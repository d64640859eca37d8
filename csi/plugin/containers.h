/* containers.h - ends the containers whose volume has died, so that the kubelet restarts them. */
#ifndef KVFS_CSI_PLUGIN_CONTAINERS_H
#define KVFS_CSI_PLUGIN_CONTAINERS_H

#include "csi/plugin/volumes.h"

/*
 * Sends SIGKILL to each process that is in a container of one of the volume's pods, and has a dead
 * mount or a bare guard in place of the volume. v must be locked, and down or mounted. Does not
 * wait for the processes. 0, or -EIO with *why.
 */
int containers_kill_stale(const struct volume *v, struct err *why);

#endif
