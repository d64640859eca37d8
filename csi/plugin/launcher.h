/* launcher.h - starts a volume's keeper where the plugin's end does not affect it. */
#ifndef KVFS_CSI_PLUGIN_LAUNCHER_H
#define KVFS_CSI_PLUGIN_LAUNCHER_H

#include "csi/plugin/volumes.h"

/* Blocks until the keeper has written a status. 0, or -errno with *why. */
int launch_keeper(const struct volume *v, struct err *why);

#endif
