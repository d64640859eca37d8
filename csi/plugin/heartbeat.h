/*
 * heartbeat.h - the lease in the ledger that shows a shared mount to be in use. It fences nothing,
 * but a deletion and `kvfs-csi-volumes wait` respect it. No pod depends on it, so failures are only
 * logged. The functions block, need a locked and refreshed volume, and ignore an exclusive one.
 */
#ifndef KVFS_CSI_PLUGIN_HEARTBEAT_H
#define KVFS_CSI_PLUGIN_HEARTBEAT_H

#include "csi/plugin/volumes.h"

void heartbeat_send(struct volume *v);
void heartbeat_stop(struct volume *v);
/* Does whichever the mount's state requires. It is next due at v->memory->renew_us. */
void heartbeat_update(struct volume *v);

#endif
