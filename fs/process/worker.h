/* worker.h - kvfs --worker: serves a mount for a supervisor (supervisor.h, ipc.h). */
#ifndef KVFS_FS_PROCESS_WORKER_H
#define KVFS_FS_PROCESS_WORKER_H

#include "fs/process/options.h"

/*
 * Blocks until the mount has ended or is handed over. Call it with blocked signals. Returns 0 or
 * -errno. *why is empty if the supervisor has been told the reason.
 */
int worker_run(struct options *opts, struct err *why);

#endif
