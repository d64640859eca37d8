/* into.h - --into, with which any restore puts its keys below another directory. No call blocks. */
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
 * Appends the directory's prefix; nothing without the option. `selected` is the prefix or path that
 * will follow it. Returns EXIT_OK, EXIT_USAGE, -ENAMETOOLONG or -ENOMEM.
 */
int into_parse(const struct ctl *ctl, struct span selected, struct buf *out, struct err *err);
/*
 * Appends the key at which a member is restored. The root of a backup stays the root, since its
 * rights guard all keys. That of another archive becomes the directory itself, as with `tar -C`.
 */
void into_add_key(struct buf *out, struct span into, const struct tar_member *m);

#endif
