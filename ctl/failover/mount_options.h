/*
 * mount_options.h - the options that kvfs-exclusive@ reads from /etc/kvfs/INSTANCE.env.
 * Functions block, and return 0 or -errno, with the reason in err.
 */
#ifndef KVFS_CTL_FAILOVER_MOUNT_OPTIONS_H
#define KVFS_CTL_FAILOVER_MOUNT_OPTIONS_H

#include <limits.h>

#include "ctl/base/command.h"
#include "ctl/deploy/setup.h"

struct mount_options {
    char list[2 * PATH_MAX];   /* as for kvfs -o */
    char token_file[PATH_MAX]; /* empty: the one that cluster.json names, if any */
};

/* Has kvfs check the list, and adds the machine's token if it names none. -EINVAL: it is wrong. */
int mount_options_parse(const char *list, struct mount_options *out, struct err *err);
/* Checks that the tree exists and that the token reaches it. Connects ctl to the cluster. */
int mount_options_try(const struct mount_options *o, struct ctl *ctl, struct err *err);
/* Plans to set the options, or with NULL to remove them. The file's other lines stay. */
int mount_options_plan(struct setup *s, const char *instance, const struct mount_options *o,
                       struct err *err);

#endif
