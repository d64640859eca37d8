/*
 * program.h - runs other programs from the PATH. A program gets SIGINT when the thread that has
 * started it ends, so it does not outlive kvctl. Any thread. Calls block, and explain an error in
 * err.
 */
#ifndef KVFS_CTL_BASE_PROGRAM_H
#define KVFS_CTL_BASE_PROGRAM_H

#include <sys/types.h>

#include "common/base/buf.h"
#include "common/base/err.h"

#define COMMAND_LINE_WORDS_MAX 63U

/* {0} is empty. Everything is borrowed. */
struct command_line {
    const char *words[COMMAND_LINE_WORDS_MAX + 1];
    unsigned n;
    struct span more;      /* any number of last words, each with its NUL */
    const char *directory; /* to run in; NULL: ours */
    int input_fd;          /* 0: /dev/null */
};

/* Appends the arguments before the first NULL. Asserts that they fit. */
void command_line_add(struct command_line *c, ...) __attribute__((sentinel));

/* Receives a program's output, which it borrows. An error from either function ends the program. */
struct program_listener {
    /* fd: STDOUT_FILENO or STDERR_FILENO. A line is not empty, and has no newline. */
    int (*on_line)(void *ctx, int fd, struct span line);
    int (*on_output)(void *ctx, struct span bytes); /* unless NULL, gets stdout in place of that */
    void *ctx;
    /* Ends a program that reads and writes next to nothing for so long. 0: there is no limit. */
    unsigned idle_limit_s;
};

/*
 * Runs it to its end, and returns its exit status, or -errno. -ENOENT: it is missing. -EINTR: after
 * stop_request(). -ETIMEDOUT: it was idle. A listener's error is returned without a text.
 */
int program_run(const struct command_line *c, const struct program_listener *l, struct err *err);
/*
 * The same for words that end with NULL. Appends to *out what the program writes to `fd`, which is
 * its stdout or stderr, and passes the other on.
 */
int program_capture(const char *const *argv, int fd, struct buf *out, struct err *err);
/* Shows only its errors. unit may be NULL. True on success. */
bool systemctl(const char *verb, const char *unit);

/* Starts a server with these descriptors as its output. 0 or -errno. */
int program_start(const struct command_line *c, int out_fd, int err_fd, pid_t *out,
                  struct err *err);
bool program_has_ended(pid_t pid); /* it still needs program_stop() */
/* Sends it SIGINT, on which restic removes its locks and mounts end, and waits for it. */
void program_stop(pid_t pid);

#endif
