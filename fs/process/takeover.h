/* takeover.h - a worker continues where the previous one has ended (docs/internals/restart.md). */
#ifndef KVFS_FS_PROCESS_TAKEOVER_H
#define KVFS_FS_PROCESS_TAKEOVER_H

#include "fs/ops/pump.h"

/*
 * Restores the mount from its loaded state table, and decides about the unanswered requests. Call
 * it after pump_connect(), while the tracker is paused. Does not block. After an error, which *why
 * explains, the worker must not serve: programs could continue past lost data without an error.
 */
int take_over(struct mount *m, struct err *why);

#endif
