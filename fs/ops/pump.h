/*
 * pump.h - the threads that read and serve a mount's requests. Unlike libfuse's loop, they log
 * each request (ops_log.h), repeat those of the previous worker, and can pause without losing one.
 *
 * While all max_threads are busy, further requests stay in the kernel. In an outage they would
 * block the reports of signals, .kvfs and unmounts. So one spare thread then reads on. It answers
 * what needs no cluster, and parks the rest (ops_parked.h), which the others later serve in order.
 * Once MEMORY_PARKED is used up it stops reading, and the callers are polled for signals.
 *
 * The files of parked requests may have a quorum. So the spare starts further threads for them, up
 * to max_outage_threads, which end when none is left. Data is what makes a thread expensive, so
 * these take a large request only while fewer than max_threads are served.
 *
 * fuse_session_custom_io() is no alternative, because libfuse 3.18.3 disables it.
 */
#ifndef KVFS_FS_OPS_PUMP_H
#define KVFS_FS_OPS_PUMP_H

#include "fs/ops/ops.h"
#include "fs/ops/ops_log.h"

/* The steps of its life, in order, on the main thread. 0 or -errno. */

/* Sets m->pump. Borrows all arguments. log_fd: -1 if no other process will take over. */
int pump_new(struct mount *m, struct fuse_session *session, int log_fd);
/* Inherits the unanswered requests. Call it once only this process reads from the kernel. */
int pump_connect(struct pump *p);
/* Fails with EIO each inherited request that may_repeat() rejects. The others are served first. */
void pump_sift(struct pump *p, bool (*may_repeat)(struct mount *m, struct request_cell *request));
/* Blocks until the session has exited and its handlers have returned. */
int pump_run(struct pump *p);
void pump_free(struct pump *p); /* accepts NULL */

/* For a thread that serves a READ. Blocks while others read earlier bytes of that inode. */
void pump_await_lower_reads(struct pump *p);

/* The rest is for any thread, and does not block. */

/* Returns the beginning of the request that this thread serves, as the kernel has sent it. */
struct request_cell *pump_request(void);
/* True if the spare thread runs this handler, which therefore must not wait for the cluster. */
bool pump_is_trying(void);
/* Has that request parked when the handler returns, which must not reply. */
void pump_try_later(void);
/*
 * Threads that wait for the kernel's pages depend on another to serve the requests that hold
 * those. Starts one for that time, even a little beyond max_threads. False: it cannot.
 */
bool pump_outnumber_syncs(struct pump *p);
/* Call before and after such a wait. With checks_invariants, aborts if no thread is left. */
void pump_check_page_wait(struct pump *p, bool begins);
/* Reads no more requests. True once none is served or parked; call it repeatedly until then. */
bool pump_pause(struct pump *p);
void pump_resume(struct pump *p);
void pump_exit(struct pump *p); /* ends the session and pump_run() */
bool pump_has_exited(const struct pump *p);

/*
 * Keeps the request that this thread serves in the log after its handler has returned. NULL: there
 * is no room. Pass the result to pump_finish() after the reply, or else to pump_requeue().
 */
struct logged_request *pump_defer(struct pump *p);
void pump_finish(struct pump *p, struct logged_request *r);
/* Has this worker or the next repeat the request. False: it cannot, so the caller must reply. */
bool pump_requeue(struct pump *p, struct logged_request *r);

/* ops_idmap.c; only for IDMAP_ON, or for a SETXATTR with has_setxattr_flags. */

/* True if the kernel has found that this request leaves a file its set-ID bits. */
bool idmap_keeps_setid(const struct request_cell *request);
/* Rewrites a whole SETXATTR in place, to the older form that libfuse expects. */
void idmap_shorten_setxattr(struct fuse_in_header *request);

#endif
