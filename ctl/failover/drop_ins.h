/*
 * drop_ins.h - the drop-ins that bind a group's members to its mount. They are the only record of
 * a group. Functions read files, and return 0 or -errno, with the reason in err.
 */
#ifndef KVFS_CTL_FAILOVER_DROP_INS_H
#define KVFS_CTL_FAILOVER_DROP_INS_H

#include "ctl/deploy/setup.h"
#include "ctl/failover/group.h"

/*
 * Plans to write the group's drop-ins, and to remove those of former members. A group without
 * members has none. -EEXIST: a member belongs to another mount.
 */
int drop_ins_plan(struct setup *s, const struct failover_group *g, struct err *err);
/*
 * Plans to repeat each member's condition after all other drop-ins, any of which may reset it. This
 * is safe while the members run. The steps of drop_ins_plan() come first.
 */
int drop_ins_plan_last(struct setup *s, const struct failover_group *g, struct err *err);

#endif
