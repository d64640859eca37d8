/* parallel.h - does many pieces of one caller's work at once, so that their round trips overlap. */
#ifndef KVFS_FS_BASE_PARALLEL_H
#define KVFS_FS_BASE_PARALLEL_H

#include "fs/base/caller.h"

/* Runs on any thread. helper: a caller for this piece alone, see caller_begin_helper(). */
typedef int piece_fn(void *arg, struct caller *helper, size_t index);

/*
 * Runs the pieces 0 to n - 1, and blocks until they have ended. Returns the first error, after
 * which no further piece begins.
 */
int parallel_run(struct caller *who, size_t n, piece_fn *fn, void *arg);

#endif
