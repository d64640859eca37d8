/*
 * shutdown.h - ends a mount in order and in time, after SIGTERM, SIGINT or an unmount.
 *
 *   1. After a signal, the kernel writes back mapped pages.
 *   2. No more requests are read. After a signal, those under way get five seconds.
 *   3. Dirty data is flushed. The flush gives up after ten seconds without progress. A hard mount
 *      keeps trying for as long as a call would, unless it gets a signal.
 *
 * The functions are for the main thread, which must have blocked the signals.
 */
#ifndef KVFS_FS_PROCESS_SHUTDOWN_H
#define KVFS_FS_PROCESS_SHUTDOWN_H

#include "fs/ops/ops.h"
#include "fs/process/options.h"

struct shutdown;

/* Starts the signal-handling thread. Borrows opts and m until shutdown_finish(). 0 or -errno. */
int shutdown_watch(const struct options *opts, struct mount *m, struct shutdown **out);
/* Call when pump_run() has returned. Blocks for step 3, and frees s. False: data was lost. */
bool shutdown_finish(struct shutdown *s);

#endif
