/* size.h - a volume's size, which is a quota. Calls block, and return 0 or -errno with a reason. */
#ifndef KVFS_CSI_PROVISIONER_SIZE_H
#define KVFS_CSI_PROVISIONER_SIZE_H

#include "csi/provisioner/directory.h"

/* Checks that the directory can get a quota, and returns the serial of the table of quotas. */
int size_prepare(const struct directory *dir, uint64_t *serial_out, struct err *why);
/* Adds the quota unless it exists. -ESTALE: the table has changed since size_prepare(). */
int size_create(const struct directory *dir, int64_t bytes, uint64_t serial, struct err *why);
/* Never lowers a quota and never adds one, so a late call is harmless. */
int size_raise(const struct directory *dir, int64_t bytes, struct err *why);
/* Changes the serial even if there is no such quota, so that a late size_create() fails. */
int size_remove(const struct directory *dir, struct err *why);

#endif
