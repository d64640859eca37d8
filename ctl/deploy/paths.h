/*
 * paths.h - opens absolute paths without following symlinks. Functions block, return -errno on
 * failure, and name the path in err.
 */
#ifndef KVFS_CTL_DEPLOY_PATHS_H
#define KVFS_CTL_DEPLOY_PATHS_H

#include <sys/stat.h>

#include "common/base/buf.h"
#include "common/base/err.h"

enum if_missing { MISSING_FAILS, MISSING_IS_CREATED };

/* Returns a descriptor, which the caller closes. No component may be a symlink. */
int path_open_directory(const char *path, enum if_missing if_missing, struct err *err);
/* Appends the text of a regular file. The caller checks the directories that lead to it. */
int path_read(const char *path, struct buf *out, struct stat *st, struct err *err);
/* Returns -errno, and describes it in err. */
int path_error(const char *path, struct err *err);

#endif
