/*
 * child.h - programs that must not outlive kvctl, even if that is killed. For the main thread.
 * Calls block, and explain an error in err.
 */
#ifndef KVFS_CTL_OFFSITE_CHILD_H
#define KVFS_CTL_OFFSITE_CHILD_H

#include <sys/types.h>

#include "common/base/buf.h"
#include "common/base/err.h"

#define COMMAND_LINE_WORDS_MAX 63U

/* {0} is empty. The strings are borrowed. */
struct command_line {
    const char *words[COMMAND_LINE_WORDS_MAX + 1];
    unsigned n;
    const char *directory; /* to run in; NULL: ours */
};

/* Appends the arguments before the first NULL. Asserts that they fit. */
void command_line_add(struct command_line *c, ...) __attribute__((sentinel));

/* Starts the program with these descriptors as its output. 0 or -errno; -ENOENT: it is missing. */
int child_start(const struct command_line *c, int out_fd, int err_fd, pid_t *out, struct err *err);
/* Sends it SIGINT, on which restic removes its locks and mounts end, and waits for it. */
void child_stop(pid_t pid);
bool child_has_ended(pid_t pid); /* it still needs child_stop() */

/* fd: STDOUT_FILENO or STDERR_FILENO. The line is borrowed, and has no newline. */
typedef void child_line_fn(void *ctx, int fd, struct span line);
/* Runs it to its end. Returns the exit status, or -errno; -EINTR after stop_request(). */
int child_run(const struct command_line *c, child_line_fn *on_line, void *ctx, struct err *err);

#endif
