/*
 * ahead.h - takes the first rounds of removals that are expected soon, as those of rm -r are.
 * Nothing blocks, and failures are ignored. The cluster must be stopped before `fs` is freed.
 */
#ifndef KVFS_FS_CORE_AHEAD_H
#define KVFS_FS_CORE_AHEAD_H

#include "fs/core/core.h"

/* Gets a reservation for the key, unless there is one. */
void ahead_prepare(struct fs *fs, struct span key);
/* Caches the first page of a directory's listing, and prepares its marker and first entries. */
void ahead_enter(struct fs *fs, struct span prefix);

#endif
