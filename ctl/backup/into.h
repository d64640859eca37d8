/* into.h - --into, with which any restore puts its keys below another directory. */
#ifndef KVFS_CTL_BACKUP_INTO_H
#define KVFS_CTL_BACKUP_INTO_H

#include "ctl/archive/member.h"
#include "ctl/base/command.h"

/* clang-format off */
#define INTO_OPTION \
    {.name = "into", .value = "DIR", \
     .help = "Restore below this directory of the cluster, with the whole path."}
/* clang-format on */

/*
 * Sets *out to the directory's prefix, as path_resolve() does; it is empty without the option.
 * `selected` is the prefix or path that will follow it.
 */
int into_parse(struct ctl *ctl, struct span selected, struct span *out, struct err *err);
/*
 * Appends the key at which a member is restored. The root of another archive becomes the directory
 * itself, as with `tar -C`. That of a backup keeps its key, and the loader passes on its rights.
 */
void into_add_key(struct buf *out, struct span into, const struct tar_member *m);

#endif
