/* program.c - forks, because posix_spawn() cannot ask for a signal at the parent's death. */
#include "ctl/base/program.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/text.h"
#include "ctl/base/new_file.h"
#include "ctl/base/stop.h"

#define N_STREAMS 2 /* stdout and stderr, in that order */
#define POLLS_PER_S (1000U / STOP_POLL_MS)
#define GRACE_S 10U          /* from SIGINT to SIGKILL, for a program that has failed */
#define IDLE_BYTES_MAX 1024U /* even a waiting program wakes its own threads through a pipe */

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

/* --- starting --- */

static int cannot_run(const struct command_line *c, int code, struct err *err)
{
    return err_set(err, -code, "cannot run %s: %s", c->words[0], strerror(code));
}

static int make_argv(struct buf *out, const struct command_line *c)
{
    buf_add(out, c->words, c->n * sizeof(*c->words));
    for (struct span rest = c->more; rest.len > 0; (void)text_until(&rest, '\0'))
        buf_add(out, &rest.data, sizeof(rest.data));
    buf_add(out, &(const char *){NULL}, sizeof(const char *));
    return out->err;
}

/* Runs in the child. Returns only on failure, with errno set. */
static void become(const struct command_line *c, char *const *argv, int out_fd, int err_fd,
                   pid_t parent)
{
    int in_fd = c->input_fd != 0 ? c->input_fd : open("/dev/null", O_RDONLY | O_CLOEXEC);

    signal(SIGINT, SIG_DFL);
    if (prctl(PR_SET_PDEATHSIG, SIGINT) == 0 && getppid() == parent &&
        dup2(in_fd, STDIN_FILENO) >= 0 && dup2(out_fd, STDOUT_FILENO) >= 0 &&
        dup2(err_fd, STDERR_FILENO) >= 0 && (c->directory == NULL || chdir(c->directory) == 0))
        execvp(argv[0], argv);
}

int program_start(const struct command_line *c, int out_fd, int err_fd, pid_t *out, struct err *err)
{
    pid_t parent = getpid(), pid;
    struct buf argv = {0};
    int report[2], code;

    if (make_argv(&argv, c) < 0 || pipe2(report, O_CLOEXEC) < 0) {
        code = argv.err < 0 ? ENOMEM : errno;
        buf_fini(&argv);
        return cannot_run(c, code, err);
    }
    pid = fork();
    code = pid < 0 ? errno : 0;
    if (pid == 0) {
        become(c, (void *)argv.data, out_fd, err_fd, parent);
        code = errno;
        (void)!write(report[1], &code, sizeof(code));
        _exit(1);
    }
    buf_fini(&argv);
    close(report[1]);
    if (pid > 0 && read(report[0], &code, sizeof(code)) > 0)
        program_stop(pid);
    close(report[0]);
    if (code != 0)
        return cannot_run(c, code, err);
    *out = pid;
    return 0;
}

void program_stop(pid_t pid)
{
    assert(pid > 0);
    (void)kill(pid, SIGINT);
    (void)waitpid(pid, NULL, 0);
}

bool program_has_ended(pid_t pid)
{
    siginfo_t info = {0};

    return waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) < 0 || info.si_pid != 0;
}

/* --- following --- */

struct child {
    const struct program_listener *listener;
    pid_t pid;
    struct pollfd pipes[N_STREAMS]; /* fd -1: closed */
    struct buf lines[N_STREAMS];    /* unfinished */
    int failure;                    /* for which it is being ended; its output is then dropped */
    unsigned n_quiet_polls;         /* since the last check for idleness, or since the failure */
    uint64_t n_io_bytes;            /* at that check */
};

static void fail(struct child *ch, int rc)
{
    if (rc < 0 && ch->failure == 0) {
        ch->failure = rc;
        ch->n_quiet_polls = 0;
        (void)kill(ch->pid, SIGINT);
    }
}

static void end_line(struct child *ch, int stream)
{
    struct buf *line = &ch->lines[stream];

    fail(ch, line->err);
    if (line->len > 0 && ch->failure == 0)
        fail(ch, ch->listener->on_line(ch->listener->ctx, STDOUT_FILENO + stream, buf_span(line)));
    buf_clear(line);
}

static void close_stream(struct child *ch, int stream)
{
    end_line(ch, stream);
    buf_fini(&ch->lines[stream]);
    if (ch->pipes[stream].fd >= 0)
        close(ch->pipes[stream].fd);
    ch->pipes[stream].fd = -1;
}

static void add_to_lines(struct child *ch, int stream, struct span bytes)
{
    while (bytes.len > 0) {
        size_t len = bytes.len;
        struct span part = text_until(&bytes, '\n');

        buf_add_span(&ch->lines[stream], part);
        if (part.len < len)
            end_line(ch, stream);
    }
}

static void read_stream(struct child *ch, int stream)
{
    uint8_t bytes[64 << 10];
    ssize_t n = read(ch->pipes[stream].fd, bytes, sizeof(bytes));

    if (n <= 0)
        close_stream(ch, stream);
    else if (stream != 0 || ch->listener->on_output == NULL)
        add_to_lines(ch, stream, span_of(bytes, (size_t)n));
    else if (ch->failure == 0)
        fail(ch, ch->listener->on_output(ch->listener->ctx, span_of(bytes, (size_t)n)));
}

/* Returns the bytes that the process has read and written, or 0 if Linux does not count them. */
static uint64_t count_io(pid_t pid)
{
    struct buf text = {0};
    uint64_t total = 0, n;
    char path[32];

    snprintf(path, sizeof(path), "/proc/%d/io", (int)pid);
    (void)text_file_read(path, 0, &text, NULL);
    for (struct span rest = buf_span(&text); rest.len > 0;) {
        struct span value = text_until(&rest, '\n'), name = text_until(&value, ':');

        if ((text_is(name, "rchar") || text_is(name, "wchar")) &&
            text_number(text_trim(value), UINT64_MAX, &n))
            total += n;
    }
    buf_fini(&text);
    return total;
}

/* Only polls that time out count, so a slow listener or a suspended machine ends no program. */
static void note_quiet_poll(struct child *ch)
{
    uint64_t before = ch->n_io_bytes;

    ch->n_quiet_polls++;
    if (ch->failure == 0 && ch->n_quiet_polls == ch->listener->idle_limit_s * POLLS_PER_S) {
        ch->n_quiet_polls = 0;
        ch->n_io_bytes = count_io(ch->pid);
        if (ch->n_io_bytes != 0 && ch->n_io_bytes - before <= IDLE_BYTES_MAX)
            fail(ch, -ETIMEDOUT);
    } else if (ch->failure != 0 && ch->n_quiet_polls == GRACE_S * POLLS_PER_S) {
        (void)kill(ch->pid, SIGKILL);
    }
}

/* Returns its status as by waitpid(). The pipes may stay open in a daemon, such as that of ssh. */
static int follow(struct child *ch)
{
    int status = -1;

    while (ch->pipes[0].fd >= 0 || ch->pipes[1].fd >= 0) {
        bool had_ended = program_has_ended(ch->pid);
        int n_ready = poll(ch->pipes, N_STREAMS, STOP_POLL_MS);

        if (n_ready == 0 && had_ended)
            break;
        if (n_ready == 0)
            note_quiet_poll(ch);
        for (int i = 0; i < N_STREAMS && n_ready > 0; i++) {
            if (ch->pipes[i].revents != 0)
                read_stream(ch, i);
        }
        fail(ch, stop_check(NULL));
    }
    for (int i = 0; i < N_STREAMS; i++)
        close_stream(ch, i);
    (void)waitpid(ch->pid, &status, 0);
    return status;
}

static int start_child(struct child *ch, const struct command_line *c, struct err *err)
{
    int ends[N_STREAMS][2] = {{-1, -1}, {-1, -1}}, rc;

    if (pipe2(ends[0], O_CLOEXEC) < 0 || pipe2(ends[1], O_CLOEXEC) < 0)
        rc = cannot_run(c, errno, err);
    else
        rc = program_start(c, ends[0][1], ends[1][1], &ch->pid, err);
    for (int i = 0; i < N_STREAMS; i++) {
        ch->pipes[i] = (struct pollfd){.fd = ends[i][0], .events = POLLIN};
        if (ends[i][1] >= 0)
            close(ends[i][1]);
        if (rc < 0)
            close_stream(ch, i);
    }
    return rc;
}

int program_run(const struct command_line *c, const struct program_listener *l, struct err *err)
{
    struct child ch = {.listener = l};
    int status, rc = stop_check(err);

    if (rc < 0 || (rc = start_child(&ch, c, err)) < 0)
        return rc;
    status = follow(&ch);
    if (stop_check(err) < 0)
        return -EINTR;
    if (ch.failure == -ETIMEDOUT)
        return err_set(err, ch.failure, "%s has made no progress for %u s", c->words[0],
                       l->idle_limit_s);
    if (ch.failure != 0)
        return ch.failure;
    return WIFEXITED(status) ? WEXITSTATUS(status)
                             : err_set(err, -EIO, "%s was killed", c->words[0]);
}

/* --- short commands --- */

struct capture {
    int fd;
    struct buf *out;
};

static int capture_line(void *capture, int fd, struct span line)
{
    const struct capture *c = capture;

    if (fd != c->fd) {
        fprintf(fd == STDOUT_FILENO ? stdout : stderr, "%.*s\n", (int)line.len, line.data);
        return 0;
    }
    buf_add_span(c->out, line);
    buf_u8(c->out, '\n');
    return c->out->err;
}

int program_capture(const char *const *argv, int fd, struct buf *out, struct err *err)
{
    struct program_listener listener = {capture_line, .ctx = &(struct capture){fd, out}};
    struct command_line c = {0};

    for (; *argv != NULL; argv++)
        command_line_add(&c, *argv, NULL);
    return program_run(&c, &listener, err);
}

bool systemctl(const char *verb, const char *unit)
{
    const char *argv[] = {"systemctl", "--quiet", "--", verb, unit, NULL};
    struct buf ignored = {0};
    int status = program_capture(argv, STDOUT_FILENO, &ignored, NULL);

    buf_fini(&ignored);
    return status == 0;
}
