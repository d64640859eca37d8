/* mount_point.h - plans a mount point, and the permanent mount of kvctl install --mount. */
#ifndef KVFS_CTL_DEPLOY_MOUNT_POINT_H
#define KVFS_CTL_DEPLOY_MOUNT_POINT_H

#include <limits.h>

#include "ctl/deploy/setup.h"

/* Copies the path without redundant slashes. 0, or -EINVAL if it is unfit for a mount. No I/O. */
int mount_point_parse(const char *text, char out[PATH_MAX], struct err *err);
/* Adds whatever steps are missing for kvfs to be mounted on such a path. Blocks. 0 or -errno. */
int mount_point_plan(struct setup *s, const char *path, struct err *err);
/* The same, but only for an empty, immutable directory. -EBUSY: the path has another mount. */
int mount_point_plan_directory(struct setup *s, const char *path, struct err *err);

#endif
