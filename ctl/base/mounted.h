/* mounted.h - finds the key of a path on a kvfs mount, even if the file does not exist. */
#ifndef KVFS_CTL_BASE_MOUNTED_H
#define KVFS_CTL_BASE_MOUNTED_H

#include "common/base/buf.h"
#include "common/base/err.h"

/* Starts as {0}. The caller finishes the key. */
struct mounted {
    struct buf key; /* ends in '/' only if the path does, or has no name of its own */
    uint64_t cluster;
};

/*
 * Follows symlinks as rm does, so not one at the path's end. Blocks on the mount. Returns 1, 0 if
 * the path is on no kvfs mount, or -errno with a text in err.
 */
int mounted_find(const char *path, struct mounted *out, struct err *err);

#endif
