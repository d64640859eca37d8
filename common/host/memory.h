/*
 * memory.h - how much memory the machine and the process's cgroups allow. Any thread. Each call
 * reads a few files in /proc and /sys, and ignores those that are missing.
 */
#ifndef KVFS_COMMON_HOST_MEMORY_H
#define KVFS_COMMON_HOST_MEMORY_H

#include <stdint.h>

/* In bytes, without swap. */
struct host_memory {
    uint64_t total;
    uint64_t available; /* unused, or holding files and names that the kernel can drop */
};

struct host_memory host_memory(void);
/* Makes host_memory() count as if the process were alone in a cgroup of this size; 0: no limit. */
void host_memory_set_limit(uint64_t bytes);

#endif
