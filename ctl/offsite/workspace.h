/*
 * workspace.h - a private temporary directory, which may have one FUSE mount in it. Unless noted,
 * for the main thread. Calls block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_OFFSITE_WORKSPACE_H
#define KVFS_CTL_OFFSITE_WORKSPACE_H

#include "ctl/base/program.h"

/* Starts as {0}, and is closed even if opening fails. */
struct workspace {
    char *path, *mount_point;
    int lock_fd;  /* of the directory; its lock shows others that the owner is alive */
    pid_t server; /* of the mount; 0: there is none */
};

/* Creates it in $TMPDIR or /var/tmp, and removes those of this user's dead programs there. */
int workspace_open(struct workspace *w, struct err *err);
/* Starts a foreground server, with a mount point of this name as a last argument, and awaits it. */
int workspace_mount(struct workspace *w, const char *name, struct command_line server,
                    struct err *err);
/* Fails if the mount has ended, and may have looked like an empty directory. */
int workspace_check(const struct workspace *w, struct err *err);
/* Ends the server, and removes the directory with its contents. */
void workspace_close(struct workspace *w);

/* Any thread. These work whatever modes restic has given the tree, and enter no other mount. */
void tree_make_readable(const char *path);
void tree_remove(const char *path);

#endif
