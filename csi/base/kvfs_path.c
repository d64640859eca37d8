/* kvfs_path.c - neither PATH nor the working directory is searched for it. */
#include "csi/base/kvfs_path.h"

#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int kvfs_path_find(const char *given, char out[PATH_MAX], struct err *why)
{
    char self[PATH_MAX];
    int len;

    if (given != NULL)
        len = snprintf(out, PATH_MAX, "%s", given);
    else if (realpath("/proc/self/exe", self) != NULL)
        len = snprintf(out, PATH_MAX, "%s/kvfs", dirname(self));
    else
        return err_set(why, -errno, "/proc/self/exe: %s; use --kvfs", strerror(errno));
    return len < PATH_MAX ? 0 : err_set(why, -ENAMETOOLONG, "the path of kvfs is too long");
}
