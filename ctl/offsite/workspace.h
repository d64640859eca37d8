/*
 * workspace.h - a private temporary directory with one FUSE mount in it. For the main thread. Calls
 * block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_OFFSITE_WORKSPACE_H
#define KVFS_CTL_OFFSITE_WORKSPACE_H

#include "ctl/base/program.h"

/* Starts as {0}, and is closed even if opening fails. */
struct workspace {
    char *path, *mount_point;
    pid_t server; /* of the mount; 0: there is none */
};

/* Creates it in $TMPDIR or /var/tmp. name: that of the mount point. */
int workspace_open(struct workspace *w, const char *name, struct err *err);
/* Starts a foreground server, with the mount point as a last argument, and awaits its mount. */
int workspace_mount(struct workspace *w, struct command_line server, struct err *err);
/* Fails if the mount has ended, and may have looked like an empty directory. */
int workspace_check(const struct workspace *w, struct err *err);
/* Ends the server, and removes the directory with its contents. */
void workspace_close(struct workspace *w);

#endif
