/* direct_io.h - writes past the page cache, through a few aligned buffers. Any thread. */
#ifndef KVFS_NODE_STORE_DISK_DIRECT_IO_H
#define KVFS_NODE_STORE_DISK_DIRECT_IO_H

#include <stdatomic.h>

#include "common/base/buf.h"

#define DIRECT_IO_ALIGNMENT 4096U
#define DIRECT_IO_BUFFERS_MAX 4U

/* {0} is ready. Each buffer is allocated when it is first needed. */
struct direct_io {
    struct direct_buffer {
        atomic_bool is_taken;
        uint8_t *data;
    } buffers[DIRECT_IO_BUFFERS_MAX];
};

/*
 * Writes whole pages from the start of *rest at the file's position, which must be aligned, and
 * removes them from *rest. It writes none if no buffer is free, or if the file system has no direct
 * I/O. The file still needs its sync. Blocks. 0 or -errno.
 */
int direct_io_write(struct direct_io *d, int fd, struct span *rest);
void direct_io_fini(struct direct_io *d);

#endif
