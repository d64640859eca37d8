/* eviction.h - ends the process of an exclusive mount that has lost its tree. */
#ifndef KVFS_FS_PROCESS_EVICTION_H
#define KVFS_FS_PROCESS_EVICTION_H

#include "fs/ops/ops.h"

/* Fails all calls, logs the files with unflushed data, and exits with 32. Any thread. */
[[noreturn]] void evict(struct mount *m);

#endif
