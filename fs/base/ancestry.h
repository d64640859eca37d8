/* ancestry.h - a thread's process and its ancestors, from /proc, with a short-lived cache. */
#ifndef KVFS_FS_BASE_ANCESTRY_H
#define KVFS_FS_BASE_ANCESTRY_H

#include <stdint.h>
#include <sys/types.h>

#include "common/base/buf.h"

/* {0} is empty. Not locked. */
struct ancestry_cache {
    struct parentage {
        pid_t thread, process, parent;
        uint64_t until_us;
    } slots[256];
};

/*
 * An *ancestry* is a process, its parent, and so on to any depth, each by buf_u32(). All callers
 * outside our pid namespace count as the one process 0. A thread that cannot be inspected is a
 * process without ancestors.
 */

/* Appends the thread's ancestry. */
void ancestry_of(struct ancestry_cache *cache, pid_t thread, struct buf *out);
pid_t ancestry_process_of(struct ancestry_cache *cache, pid_t thread);
bool ancestry_begins_with(struct span ancestry, pid_t process);
bool ancestry_has(struct span ancestry, pid_t process);

#endif
