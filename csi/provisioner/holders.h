/* holders.h - the exclusive mounts that still hold a released volume, or a tree within it. */
#ifndef KVFS_CSI_PROVISIONER_HOLDERS_H
#define KVFS_CSI_PROVISIONER_HOLDERS_H

#include "csi/provisioner/directory.h"

/*
 * Revokes the holders that have died, and settles their journals, which could otherwise bring
 * deleted files back. Blocks for up to one lease for each. -EBUSY: one is alive, and why names it.
 */
int holders_revoke_dead(const struct directory *dir, struct err *why);

#endif
