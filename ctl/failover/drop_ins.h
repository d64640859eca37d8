/*
 * drop_ins.h - the drop-ins that bind a group's members to its mount. They are the only record of
 * a group. Functions read files, and return 0 or -errno, with the reason in err.
 */
#ifndef KVFS_CTL_FAILOVER_DROP_INS_H
#define KVFS_CTL_FAILOVER_DROP_INS_H

#include "ctl/deploy/setup.h"
#include "ctl/failover/group.h"

/* What a plan does with drop-ins at the paths of earlier releases. Members may run as they move. */
enum former_drop_ins { FORMER_DROP_INS_STAY, FORMER_DROP_INS_MOVE };

/*
 * Plans to write the group's drop-ins, and to remove those of former members. A group without
 * members has none. -EEXIST: a member belongs to another mount.
 */
int drop_ins_plan(struct setup *s, const struct failover_group *g, enum former_drop_ins former,
                  struct err *err);

#endif
