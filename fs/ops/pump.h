/*
 * pump.h - the threads that read and serve a worker's requests. Unlike libfuse's loop, they log
 * each request (ops_log.h), repeat those of the previous worker, and can pause without losing one.
 */
#ifndef KVFS_FS_OPS_PUMP_H
#define KVFS_FS_OPS_PUMP_H

#include "fs/ops/ops.h"
#include "fs/ops/ops_log.h"

/* The steps of its life, in order, on the main thread. 0 or -errno. */

/* Connects the session to a mounted descriptor, and sets m->pump. Borrows all arguments. */
int pump_new(struct mount *m, struct fuse_session *session, int fuse_fd, int log_fd);
/* Serves the kernel's INIT: that of the state table, or else the one that it waits for now. */
int pump_greet(struct pump *p);
/* Fails with EIO each inherited request that may_repeat() rejects. The others are served first. */
void pump_sift(struct pump *p, bool (*may_repeat)(struct mount *m, struct request_cell *request));
/* Blocks until the session has exited, which it checks on any signal, and its calls have ended. */
int pump_run(struct pump *p);
void pump_free(struct pump *p); /* accepts NULL */

/* The rest is for any thread, and does not block. */

/* Returns caller.progress for the request that this thread serves; NULL without a pump. */
_Atomic uint64_t *pump_progress(void);
/* Reads no more requests. True once no handler runs; call it repeatedly until then. */
bool pump_pause(struct pump *p);
void pump_resume(struct pump *p);
void pump_exit(struct pump *p); /* ends the session and pump_run() */
bool pump_has_exited(const struct pump *p);
/* Leaves a lock request unanswered, to be repeated by this worker or the next. False: it cannot. */
bool pump_requeue(struct pump *p, uint64_t unique);

#endif
