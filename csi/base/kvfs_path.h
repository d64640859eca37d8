/* kvfs_path.h - finds the program kvfs, which the plugin and the provisioner run. */
#ifndef KVFS_CSI_BASE_KVFS_PATH_H
#define KVFS_CSI_BASE_KVFS_PATH_H

#include <limits.h>

#include "common/base/err.h"

/*
 * Copies `given`, or if that is NULL, the path of kvfs beside the calling program. The file need
 * not exist. Returns 0, or -errno with *why.
 */
int kvfs_path_find(const char *given, char out[PATH_MAX], struct err *why);

#endif
