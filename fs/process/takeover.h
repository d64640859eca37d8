/* takeover.h - resumes a mount where the previous worker ended (docs/internals/restart.md). */
#ifndef KVFS_FS_PROCESS_TAKEOVER_H
#define KVFS_FS_PROCESS_TAKEOVER_H

#include "fs/ops/pump.h"

/*
 * Restores the mount from its loaded state table, and decides which unanswered requests to repeat.
 * Call this after pump_connect(), while the tracker is paused. Does not block. After an error,
 * which *why explains, the worker must not serve: programs would not notice that data was lost.
 */
int take_over(struct mount *m, struct err *why);

#endif
