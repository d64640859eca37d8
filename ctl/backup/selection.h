/* selection.h - the keys that --prefix or --path selects for a restore. No call blocks. */
#ifndef KVFS_CTL_BACKUP_SELECTION_H
#define KVFS_CTL_BACKUP_SELECTION_H

#include "ctl/base/command.h"

/* {0} selects all keys. */
struct key_selection {
    struct span prefix; /* of all selected keys; borrowed */
    bool is_path;       /* "db" then selects "db" and "db/a", but not "db-wal" */
};

/* clang-format off */
#define SELECTION_OPTIONS \
    {.name = "prefix", .value = "PREFIX", \
     .help = "Include only keys that begin with PREFIX."}, \
    {.name = "path", .value = "KEY", \
     .help = "Restore only this file or directory, named from the mount's root."}
/* clang-format on */

/* Reads the SELECTION_OPTIONS of a command. Returns EXIT_OK or EXIT_USAGE. */
int selection_parse(const struct ctl *ctl, struct key_selection *out, struct err *err);
bool selection_has(struct key_selection s, struct span key);

#endif
