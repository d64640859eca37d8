/* mount_check.h - asks the program kvfs whether it accepts a volume's mount options. */
#ifndef KVFS_CSI_PROVISIONER_MOUNT_CHECK_H
#define KVFS_CSI_PROVISIONER_MOUNT_CHECK_H

#include "csi/kube/object.h"

/*
 * The claim and the class have passed claim_check(). Blocks while the program runs. 0; -EINVAL with
 * kvfs's reason; or -EIO if it cannot be run.
 */
int mount_check(const char *kvfs, const json_t *claim, const json_t *class, struct err *why);

#endif
