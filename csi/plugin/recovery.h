/* recovery.h - gives pods a new mount when theirs has ended. The kubelet never asks for that. */
#ifndef KVFS_CSI_PLUGIN_RECOVERY_H
#define KVFS_CSI_PLUGIN_RECOVERY_H

#include "csi/plugin/volumes.h"

#define RECOVERY_PERIOD_MS 500

/* Advances each volume that is not locked by one step, and logs failures. Waits for no mount. */
void recovery_step(struct plugin *p);

#endif
