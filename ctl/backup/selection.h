/* selection.h - the keys that a prefix or --path selects for a restore. */
#ifndef KVFS_CTL_BACKUP_SELECTION_H
#define KVFS_CTL_BACKUP_SELECTION_H

#include "ctl/base/prefix_option.h"

/* {0} selects all keys. */
struct key_selection {
    struct span prefix; /* of all selected keys; borrowed */
    bool is_path;       /* "db" then selects "db" and "db/a", but not "db-wal" */
};

/* clang-format off */
#define PATH_OPTION \
    {.name = "path", .value = "PATH", .help = "Restore only this file or directory."}
#define SELECTION_OPTIONS PREFIX_OPTIONS("Restore only"), PATH_OPTION
/* clang-format on */

/* These read the SELECTION_OPTIONS of a command, or its PATH_OPTION. They are as path_resolve(). */
int selection_parse(struct ctl *ctl, enum path_use use, struct key_selection *out, struct err *err);
int selection_parse_path(struct ctl *ctl, enum path_use use, struct span *out, struct err *err);
/*
 * For a restore that deletes. Returns -EINVAL if the selection leaves the range to the prefix with
 * which the keys were saved, and that lacks its slash.
 */
int selection_check_saved(struct key_selection s, struct span saved, struct err *err);
bool selection_has(struct key_selection s, struct span key);

#endif
