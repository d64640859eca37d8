/*
 * path.h - reads the paths of all commands (docs/operations/kvctl.md, "Paths").
 *
 * An absolute path, or one that begins with "." or "..", means a file on a mount of this cluster.
 * "/" is the whole cluster, and any other text is a key.
 */
#ifndef KVFS_CTL_BASE_PATH_H
#define KVFS_CTL_BASE_PATH_H

#include "ctl/base/command.h"

enum path_kind {
    PATH_ENTRY,         /* a file or directory; it ends in '/' if it was typed so */
    PATH_DIRECTORY,     /* it gets that slash */
    PATH_NEW_DIRECTORY, /* likewise; each part must be a name that a mount shows as typed */
    PATH_PREFIX,        /* a directory if it is on a mount; otherwise as typed */
};

enum path_use {
    PATH_LOOKS,
    PATH_CHANGES, /* it refuses a key to which the working directory gives another meaning */
};

/*
 * Sets *out to the key or prefix, which is empty for the whole cluster. It is followed by a NUL,
 * and valid until ctl_close(). May block on a mount, and on the cluster. Returns EXIT_OK,
 * EXIT_USAGE or -errno.
 */
int path_resolve(struct ctl *ctl, const char *text, enum path_kind kind, enum path_use use,
                 struct span *out, struct err *err);
/* The same for an option of the command; *out is empty without it. */
int path_resolve_option(struct ctl *ctl, const char *name, enum path_kind kind, enum path_use use,
                        struct span *out, struct err *err);
/* True if path_resolve() would not take this text for a key. */
bool path_is_of_mount(struct span text);

/* Returns the key as messages show it: "/" if it is empty. */
static inline struct span path_shown(struct span key)
{
    return key.len > 0 ? key : span_str("/");
}

#endif
