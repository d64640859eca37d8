/* binding.h - binds a socket to each address of a host name. */
#ifndef KVFS_COMMON_IO_BINDING_H
#define KVFS_COMMON_IO_BINDING_H

#include <stdint.h>

#include "common/base/err.h"

struct binding {
    const char *host;
    uint16_t port;
    bool dual_stack; /* "::" also takes IPv4, if that is the machine's default */
    /* Takes fd, also if it fails: bound, non-blocking, close-on-exec. 0 or -errno. */
    int (*take)(void *arg, int fd);
    void *arg;
};

/*
 * Skips the addresses that this machine lacks, such as ::1 without IPv6, unless it lacks all. Any
 * other failure ends it. Blocks on the resolver. 0, or -EADDRINUSE, -EADDRNOTAVAIL, ... and err.
 */
int binding_open(const struct binding *b, struct err *err);

#endif
