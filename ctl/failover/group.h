/*
 * group.h - an exclusive mount and its members: the units that fail over with it.
 * Functions return 0 or -errno, with the reason in err.
 */
#ifndef KVFS_CTL_FAILOVER_GROUP_H
#define KVFS_CTL_FAILOVER_GROUP_H

#include "ctl/failover/unit.h"

#define GROUP_MEMBERS_MAX 32U
#define INSTANCE_MAX 220U /* leaves room in a unit's name for its template and type */

struct group_member {
    struct unit unit;
    bool is_started; /* with the mount; otherwise only when something else asks for it */
};

struct failover_group {
    char mount_point[PATH_MAX];
    char instance[INSTANCE_MAX + 1]; /* the escaped mount point */
    struct unit_name mount_unit, standby_unit, failover_unit;
    struct group_member members[GROUP_MEMBERS_MAX];
    unsigned n_members;
};

/* Makes a group without members. No I/O. -EINVAL: the path is unfit for a mount. */
int group_init(struct failover_group *g, const char *mount_point, struct err *err);
void group_fini(struct failover_group *g);
/* Adds a unit, the service that it activates, and the units that activate that. Blocks. */
int group_add(struct failover_group *g, const char *name, struct err *err);

#endif
