/* child.c - the child reports through a pipe, in one atomic write. */
#include "csi/host/child.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/pidfd.h>
#include <sys/uio.h>
#include <unistd.h>

#include "common/base/clock.h"
#include "common/host/process.h"

#define PAUSE_MS 25
#define REPORT_FD 3

struct child {
    int report_fd;
    int pidfd; /* -1: it had ended already */
    size_t len;
};

static bool has_passed(uint64_t deadline_us)
{
    return clock_now_us() >= deadline_us || process_is_told_to_stop();
}

bool pause_before(uint64_t deadline_us)
{
    if (has_passed(deadline_us))
        return false;
    (void)poll(NULL, 0, PAUSE_MS);
    return true;
}

[[noreturn]] static void run(child_fn *fn, void *data, size_t len, int report_fd)
{
    int result;
    struct iovec report[] = {{&result, sizeof(result)}, {data, len}};
    sigset_t none;

    if (report_fd != REPORT_FD && dup3(report_fd, REPORT_FD, O_CLOEXEC) < 0)
        _exit(1);
    closefrom(REPORT_FD + 1);
    sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)signal(SIGCHLD, SIG_DFL);
    result = fn(data);
    _exit(writev(REPORT_FD, report, 2) < 0);
}

int child_new(child_fn *fn, void *data, size_t len, struct child **out)
{
    struct child *c = malloc(sizeof(*c));
    int ends[2];
    pid_t pid;

    assert(sizeof(int) + len <= PIPE_BUF);
    if (c == NULL)
        return -ENOMEM;
    if (pipe2(ends, O_CLOEXEC) < 0) {
        free(c);
        return -EMFILE;
    }
    pid = fork();
    if (pid == 0)
        run(fn, data, len, ends[1]);
    close(ends[1]);
    *c = (struct child){ends[0], pid > 0 ? pidfd_open(pid, 0) : -1, len};
    if (pid < 0) {
        child_free(c);
        return -EAGAIN;
    }
    *out = c;
    return 0;
}

int child_wait(struct child *c, void *data, uint64_t deadline_us)
{
    int result = 0;
    struct iovec report[] = {{&result, sizeof(result)}, {data, c->len}};

    while (poll(&(struct pollfd){c->report_fd, POLLIN, 0}, 1, PAUSE_MS) <= 0) {
        if (has_passed(deadline_us))
            return -ETIMEDOUT;
    }
    return readv(c->report_fd, report, 2) == (ssize_t)(sizeof(result) + c->len) ? result : -ECHILD;
}

bool child_is_running(const struct child *c)
{
    return c != NULL && poll(&(struct pollfd){c->report_fd, POLLIN, 0}, 1, 0) <= 0;
}

void child_free(struct child *c)
{
    if (c == NULL)
        return;
    if (c->pidfd >= 0) {
        (void)pidfd_send_signal(c->pidfd, SIGKILL, NULL, 0);
        close(c->pidfd);
    }
    close(c->report_fd);
    free(c);
}

int child_run(child_fn *fn, void *data, size_t len, uint64_t deadline_us)
{
    struct child *c = NULL;
    int err = child_new(fn, data, len, &c);

    if (err == 0)
        err = child_wait(c, data, deadline_us);
    child_free(c);
    return err;
}
