/* ancestry.h - a thread's process and its ancestors, from /proc, with a short-lived cache. */
#ifndef KVFS_FS_BASE_ANCESTRY_H
#define KVFS_FS_BASE_ANCESTRY_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>

#define ANCESTRY_MAX 12u

/* All callers outside our pid namespace count as the one process 0. */
struct ancestry {
    unsigned n;
    pid_t pids[ANCESTRY_MAX]; /* the process, its parent, and so on */
};

/* {0} is empty. Not locked. */
struct ancestry_cache {
    struct parentage {
        pid_t thread, process, parent;
        uint64_t until_us;
    } slots[256];
};

/* A thread that cannot be inspected is a process without ancestors. */
struct ancestry ancestry_of(struct ancestry_cache *cache, pid_t thread);
bool ancestry_has(const struct ancestry *l, pid_t process);

#endif
