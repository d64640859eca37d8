/*
 * small_reserve.h - for a test that opens hundreds of stores on tmpfs. There each store's file
 * `reserve` costs 64 MiB of cleared pages, which took a third of such a test's time.
 */
#ifndef KVFS_TESTS_LIB_STORES_SMALL_RESERVE_H
#define KVFS_TESTS_LIB_STORES_SMALL_RESERVE_H

#include <sys/statvfs.h>

int __real_fstatvfs64(int fd, struct statvfs *out);
int __wrap_fstatvfs64(int fd, struct statvfs *out); /* the test defines it, as a call of the next */

/* The reserve is a part of the disk's size, which this understates. The free space is true. */
static inline int fstatvfs_for_small_reserve(int fd, struct statvfs *out)
{
    int ret = __real_fstatvfs64(fd, out);

    if (ret == 0)
        out->f_blocks = (8U << 20) / out->f_frsize;
    return ret;
}

#endif
