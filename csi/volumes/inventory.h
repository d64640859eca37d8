/*
 * inventory.h - prints the recorded volumes whose directories exist, or only those of o->handles.
 * Both functions block, and return 0, or -errno with *why. After an error they print nothing.
 */
#ifndef KVFS_CSI_VOLUMES_INVENTORY_H
#define KVFS_CSI_VOLUMES_INVENTORY_H

#include "csi/base/ledger.h"
#include "csi/volumes/options.h"

int inventory_print_table(struct cluster *c, const struct volumes_options *o, struct err *why);
/* -EEXIST: two volumes have had the same claim, so the user must choose. */
int inventory_print_objects(struct cluster *c, const struct volumes_options *o, struct err *why);

#endif
