/*
 * child.h - runs a function in a child process, under a time limit. Every system call that may wait
 * for a mount runs in one, because only a fatal signal ends such a wait.
 *
 * The program must ignore SIGCHLD, so that nobody has to wait for a child that cannot die yet.
 * Deadlines are times of clock_now_us(). A pending stop signal makes all of them pass.
 */
#ifndef KVFS_CSI_HOST_CHILD_H
#define KVFS_CSI_HOST_CHILD_H

#include <stddef.h>
#include <stdint.h>

/*
 * Returns 0 or -errno. It must not allocate, lock or log, since the parent has threads. Its changes
 * to *data, of at most 4000 bytes, are copied to the parent.
 */
typedef int child_fn(void *data);

struct child;

int child_new(child_fn *fn, void *data, size_t len, struct child **out); /* 0 or -errno */
/* Blocks. Returns fn's result, -ETIMEDOUT if it is still running, or -ECHILD if it was killed. */
int child_wait(struct child *c, void *data, uint64_t deadline_us);
bool child_is_running(const struct child *c); /* false for NULL; does not block */
void child_free(struct child *c);             /* kills it; NULL is allowed */
/* All three steps. */
int child_run(child_fn *fn, void *data, size_t len, uint64_t deadline_us);

/* For polling: sleeps briefly and returns true, unless the deadline has passed. */
bool pause_before(uint64_t deadline_us);

#endif
