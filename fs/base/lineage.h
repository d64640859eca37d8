/* lineage.h - a thread's process and its ancestors, from /proc, with a short-lived cache. */
#ifndef KVFS_FS_BASE_LINEAGE_H
#define KVFS_FS_BASE_LINEAGE_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define LINEAGE_MAX 12u

/* All callers outside our pid namespace count as the one process 0. */
struct lineage {
    unsigned n;
    pid_t pids[LINEAGE_MAX]; /* the process, its parent, and so on */
};

/* {0} is empty. Not locked. */
struct lineage_cache {
    struct parentage {
        pid_t thread, process, parent;
        uint64_t until_us;
    } slots[256];
};

/* A thread that cannot be inspected is a process without ancestors. */
struct lineage lineage_of(struct lineage_cache *cache, pid_t thread);
bool lineage_has(const struct lineage *l, pid_t process);

#endif
