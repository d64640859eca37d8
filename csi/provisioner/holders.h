/* holders.h - the mounts that still use a volume: exclusive ones, and the plugins' shared ones. */
#ifndef KVFS_CSI_PROVISIONER_HOLDERS_H
#define KVFS_CSI_PROVISIONER_HOLDERS_H

#include "common/base/private_errors.h"
#include "csi/provisioner/directory.h"

#define HOLDERS_PERIOD_MS 1000U

/*
 * Reads each holder's lease once, and revokes those that have expired. It also settles their
 * journals, which could bring deleted files back. Blocks, but waits for no lease. Returns:
 *   0                  there is no holder left
 *   -EBUSY             one is alive, and *why names it
 *   HOLDERS_UNDECIDED  call again after HOLDERS_PERIOD_MS; *why names the holder
 * or another error. The caller keeps *observations between calls, from {0} on, and finishes it.
 */
int holders_check(const struct directory *dir, struct buf *observations, struct err *why);

#endif
