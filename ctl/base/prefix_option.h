/*
 * prefix_option.h - --prefix and --key-prefix, for the commands that grant, replace or delete.
 * Without its slash, the prefix of "app/" would also select "app-uploads/".
 */
#ifndef KVFS_CTL_BASE_PREFIX_OPTION_H
#define KVFS_CTL_BASE_PREFIX_OPTION_H

#include "ctl/base/path.h"

/* clang-format off */
#define KEY_PREFIX_OPTION(action) \
    {.name = "key-prefix", .value = "TEXT", \
     .help = action " keys that begin with TEXT, such as `user:`."}
#define PREFIX_OPTIONS(action) \
    {.name = "prefix", .value = "PREFIX", \
     .help = action " this directory, which must end in `/`."}, \
    KEY_PREFIX_OPTION(action)
/* clang-format on */

/* Reads either into *out, which is empty without both. Returns as path_resolve(). */
int prefix_option_read(struct ctl *ctl, size_t len_max, enum path_use use, struct span *out,
                       struct err *err);
/* The same for one value of --prefix. */
int prefix_option_resolve(struct ctl *ctl, const char *dir, size_t len_max, enum path_use use,
                          struct span *out, struct err *err);

#endif
