/* child.c - forks, because posix_spawn() cannot ask for a signal at the parent's death. */
#include "ctl/offsite/child.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "ctl/deploy/paths.h"
#include "ctl/offsite/stop.h"

#define N_STREAMS 2 /* stdout and stderr, in that order */

void command_line_add(struct command_line *c, ...)
{
    va_list words;

    va_start(words, c);
    for (const char *word; (word = va_arg(words, const char *)) != NULL;) {
        assert(c->n < COMMAND_LINE_WORDS_MAX);
        c->words[c->n++] = word;
    }
    va_end(words);
}

/* Runs in the child. Returns only on failure, with errno set. */
static void become(const struct command_line *c, int out_fd, int err_fd, pid_t parent)
{
    union {
        const char *const *given;
        char *const *for_exec; /* execvp() does not change them */
    } words = {c->words};

    signal(SIGINT, SIG_DFL);
    if (prctl(PR_SET_PDEATHSIG, SIGINT) == 0 && getppid() == parent &&
        dup2(open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO) >= 0 &&
        dup2(out_fd, STDOUT_FILENO) >= 0 && dup2(err_fd, STDERR_FILENO) >= 0 &&
        (c->directory == NULL || chdir(c->directory) == 0))
        execvp(c->words[0], words.for_exec);
}

int child_start(const struct command_line *c, int out_fd, int err_fd, pid_t *out, struct err *err)
{
    pid_t parent = getpid(), pid;
    int report[2], code;

    if (pipe2(report, O_CLOEXEC) < 0)
        return path_error(c->words[0], err);
    pid = fork();
    code = pid < 0 ? errno : 0;
    if (pid == 0) {
        become(c, out_fd, err_fd, parent);
        code = errno;
        (void)!write(report[1], &code, sizeof(code));
        _exit(1);
    }
    close(report[1]);
    if (pid > 0 && read(report[0], &code, sizeof(code)) > 0)
        child_stop(pid);
    close(report[0]);
    if (code != 0)
        return err_set(err, -code, "cannot run %s: %s", c->words[0], strerror(code));
    *out = pid;
    return 0;
}

void child_stop(pid_t pid)
{
    assert(pid > 0);
    (void)kill(pid, SIGINT);
    (void)waitpid(pid, NULL, 0);
}

bool child_has_ended(pid_t pid)
{
    siginfo_t info = {0};

    return waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) < 0 || info.si_pid != 0;
}

/* --- output --- */

struct output {
    struct pollfd pipes[N_STREAMS]; /* fd -1: closed */
    struct buf lines[N_STREAMS];    /* unfinished */
    child_line_fn *on_line;
    void *ctx;
};

static void end_line(struct output *o, int stream)
{
    if (o->lines[stream].len > 0)
        o->on_line(o->ctx, STDOUT_FILENO + stream, buf_span(&o->lines[stream]));
    buf_clear(&o->lines[stream]);
}

static void close_stream(struct output *o, int stream)
{
    end_line(o, stream);
    buf_fini(&o->lines[stream]);
    if (o->pipes[stream].fd >= 0)
        close(o->pipes[stream].fd);
    o->pipes[stream].fd = -1;
}

static void read_stream(struct output *o, int stream)
{
    uint8_t bytes[4096];
    ssize_t n = read(o->pipes[stream].fd, bytes, sizeof(bytes));

    for (ssize_t i = 0; i < n; i++) {
        if (bytes[i] == '\n')
            end_line(o, stream);
        else
            buf_u8(&o->lines[stream], bytes[i]);
    }
    if (n <= 0)
        close_stream(o, stream);
}

/* Returns its status as by waitpid(). The pipes may stay open in a daemon, such as that of ssh. */
static int follow(struct output *o, pid_t pid)
{
    bool is_signalled = false;
    int status = -1;

    while (o->pipes[0].fd >= 0 || o->pipes[1].fd >= 0) {
        bool had_ended = child_has_ended(pid);
        int n_ready = poll(o->pipes, N_STREAMS, STOP_POLL_MS);

        if (n_ready == 0 && had_ended)
            break;
        for (int i = 0; i < N_STREAMS && n_ready > 0; i++) {
            if (o->pipes[i].revents != 0)
                read_stream(o, i);
        }
        if (!is_signalled && stop_check(NULL) < 0)
            is_signalled = kill(pid, SIGINT) == 0;
    }
    (void)waitpid(pid, &status, 0);
    return status;
}

int child_run(const struct command_line *c, child_line_fn *on_line, void *ctx, struct err *err)
{
    struct output o = {.on_line = on_line, .ctx = ctx};
    int ends[N_STREAMS][2] = {{-1, -1}, {-1, -1}};
    int status = 0, rc = stop_check(err);
    pid_t pid = 0;

    if (rc == 0 && (pipe2(ends[0], O_CLOEXEC) < 0 || pipe2(ends[1], O_CLOEXEC) < 0))
        rc = path_error(c->words[0], err);
    if (rc == 0)
        rc = child_start(c, ends[0][1], ends[1][1], &pid, err);
    for (int i = 0; i < N_STREAMS; i++) {
        o.pipes[i] = (struct pollfd){.fd = ends[i][0], .events = POLLIN};
        if (ends[i][1] >= 0)
            close(ends[i][1]);
    }
    if (rc == 0) {
        status = follow(&o, pid);
        rc = stop_check(err);
    }
    for (int i = 0; i < N_STREAMS; i++)
        close_stream(&o, i);
    if (rc == 0 && !WIFEXITED(status))
        rc = err_set(err, -EIO, "%s was killed", c->words[0]);
    return rc < 0 ? rc : WEXITSTATUS(status);
}
