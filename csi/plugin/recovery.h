/* recovery.h - gives pods a new mount when theirs has ended. The kubelet never asks for that. */
#ifndef KVFS_CSI_PLUGIN_RECOVERY_H
#define KVFS_CSI_PLUGIN_RECOVERY_H

#include "csi/plugin/volumes.h"

/* v must be locked. Call it once a period. It reads no mount table, so it costs little. */
bool recovery_is_due(struct volume *v);
/* Takes one step, and logs a failure. v must be refreshed too. Waits for kvfs, but for no mount. */
void recovery_advance(struct volume *v);

#endif
