/*
 * stale.h - a read can learn of a new or deleted name before the change feed reports it. The caches
 * must not go on showing the earlier state then.
 */
#ifndef KVFS_FS_CORE_STALE_H
#define KVFS_FS_CORE_STALE_H

#include "fs/core/core.h"

/* Invalidates the attributes and listings that the result contradicts. Never blocks. */
void stale_check_read(struct fs *fs, const struct read_args *args, const struct read_result *res);

#endif
