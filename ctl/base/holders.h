/* holders.h - finds the mounts that count on being the only writers of a tree. Blocks. */
#ifndef KVFS_CTL_BASE_HOLDERS_H
#define KVFS_CTL_BASE_HOLDERS_H

#include "common/cluster/cluster.h"

/*
 * Returns -EBUSY if an exclusive or write-behind mount holds any key with this prefix; err then
 * names it, and says how to end it. Otherwise 0, or -errno with a text in err. A token does not see
 * the exclusive mounts above its own prefix.
 */
int holders_check(struct cluster *cluster, struct span prefix, struct err *err);

#endif
