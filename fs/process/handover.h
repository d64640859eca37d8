/* handover.h - a worker ends so that the next one can continue without a failed call. */
#ifndef KVFS_FS_PROCESS_HANDOVER_H
#define KVFS_FS_PROCESS_HANDOVER_H

#include "fs/ops/pump.h"
#include "fs/vfs/tracker.h"

/*
 * Pauses and flushes the mount, saves its state, and makes the state table read-only. Blocks, and
 * retries for a few seconds. On success the worker must exit without releasing anything. On failure
 * the worker keeps serving, and *why names the obstacle.
 */
int hand_over(struct mount *m, struct tracker *tracker, struct err *why);

#endif
