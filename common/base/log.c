/* log.c - one line per event, to stderr or syslog. */
#include "common/base/log.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <syslog.h>
#include <time.h>
#include <unistd.h>

#include "common/base/clock.h"

#define DAY_MS 86400000u
#define LINE_CAP 4096u /* PIPE_BUF: lines written to a pipe are never mixed */
#define QUOTE_SLOTS 4u
#define QUOTE_CAP 512u

static const char cut_mark[] = "...";

/* These are globals because a process has one log, as it has one stderr. */
static const char *program_name = "kvfs";
static enum log_level level_most = LOG_LEVEL_INFO;
static atomic_bool syslog_on;
static bool stderr_is_journal;

static const struct {
    const char *name;
    int priority; /* of syslog(3) */
} levels[] = {
    [LOG_LEVEL_ERROR] = {"error", LOG_ERR},
    [LOG_LEVEL_WARN] = {"warn", LOG_WARNING},
    [LOG_LEVEL_INFO] = {"info", LOG_INFO},
    [LOG_LEVEL_DEBUG] = {"debug", LOG_DEBUG},
};

#define DESCRIBE(id, level, name) [id] = {name, LOG_LEVEL_##level},
static const struct {
    const char *name;
    enum log_level level;
} events[] = {LOG_EVENTS(DESCRIBE)};

const char *log_event_name(enum log_event event)
{
    assert(event != EVENT_NONE);
    return events[event].name;
}

void log_open_std(void)
{
    int fd;

    do {
        fd = open("/dev/null", O_RDWR);
    } while (fd >= 0 && fd <= STDERR_FILENO);
    if (fd >= 0)
        close(fd);
}

/* The variable alone does not tell: a process whose stderr is redirected inherits it too. */
static bool is_journal(int fd)
{
    const char *stream = getenv("JOURNAL_STREAM");
    struct stat st;
    char id[48];

    if (stream == NULL || fstat(fd, &st) < 0)
        return false;
    (void)snprintf(id, sizeof(id), "%ju:%ju", (uintmax_t)st.st_dev, (uintmax_t)st.st_ino);
    return strcmp(stream, id) == 0;
}

void log_open(const char *program, enum log_level most)
{
    program_name = program;
    level_most = most;
    stderr_is_journal = is_journal(STDERR_FILENO);
}

void log_to_syslog(void)
{
    openlog(program_name, LOG_PID, LOG_DAEMON);
    atomic_store(&syslog_on, true);
}

static unsigned days_of_month(unsigned year, unsigned month)
{
    static const uint8_t days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    bool is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);

    return days[month - 1] + (month == 2 && is_leap ? 1u : 0u);
}

/* "2026-01-02T03:04:05.678Z ". gmtime_r() locks and allocates, which a signal handler must not. */
static void timestamp(char *out, size_t cap)
{
    struct clock *c = clock_real();
    uint64_t ms = c->wall_us(c) / 1000u;
    unsigned day = (unsigned)(ms / DAY_MS), in_day = (unsigned)(ms % DAY_MS);
    unsigned year = 1970, month = 1;

    while (day >= days_of_month(year, month)) {
        day -= days_of_month(year, month);
        year += month / 12;
        month = month % 12 + 1;
    }
    (void)snprintf(out, cap, "%u-%02u-%02uT%02u:%02u:%02u.%03uZ ", year, month, day + 1,
                   in_day / 3600000u, in_day / 60000u % 60u, in_day / 1000u % 60u, in_day % 1000u);
}

static void compose(char *out, size_t cap, const char *event, const char *fmt, va_list ap)
    __attribute__((format(printf, 4, 0)));

/*
 * Writes event and text to out, and marks where they are truncated. An event is always one line:
 * control bytes in its text (from a key that was not quoted, say) become '?'.
 */
static void compose(char *out, size_t cap, const char *event, const char *fmt, va_list ap)
{
    size_t len = strlen(event);
    int n = 0;

    (void)snprintf(out, cap, "%s ", event);
    if (len + 1 < cap && fmt != NULL)
        n = vsnprintf(out + len + 1, cap - len - 1, fmt, ap);
    if (n <= 0)
        out[len < cap ? len : cap - 1] = '\0'; /* no text: no space before it either */
    if (len + 1 + (size_t)(n > 0 ? n : 0) >= cap)
        memcpy(out + cap - sizeof(cut_mark), cut_mark, sizeof(cut_mark));
    for (char *p = out; *p != '\0'; p++) {
        if ((unsigned char)*p < 0x20 || *p == 0x7f)
            *p = '?';
    }
}

static void write_stderr(int fd, enum log_level level, const char *text)
{
    char line[LINE_CAP], prefix[64];
    int n;
    ssize_t done;

    if (stderr_is_journal) /* it adds the time, and takes the priority from this prefix */
        (void)snprintf(prefix, sizeof(prefix), "<%d>", levels[level].priority);
    else
        timestamp(prefix, sizeof(prefix));
    n = snprintf(line, sizeof(line), "%s%s %s %s\n", prefix, program_name, levels[level].name,
                 text);
    if (n < 0)
        return;
    if ((size_t)n >= sizeof(line)) {
        n = sizeof(line);
        line[n - 1] = '\n';
    }
    do {
        done = write(fd, line, (size_t)n);
    } while (done < 0 && errno == EINTR);
}

void log_event(enum log_event event, const char *fmt, ...)
{
    enum log_level level = events[event].level;
    char text[LINE_CAP - 128];
    int saved_errno = errno; /* logging in the middle of handling an error must not change it */
    va_list ap;

    if (level > level_most)
        return;
    va_start(ap, fmt);
    compose(text, sizeof(text), log_event_name(event), fmt, ap);
    va_end(ap);
    if (atomic_load(&syslog_on))
        syslog(levels[level].priority, "%s", text);
    else
        write_stderr(STDERR_FILENO, level, text);
    errno = saved_errno;
}

/* syslog(3) allocates, and takes a lock. */
static void send_to_syslog(enum log_level level, const char *text)
{
    struct sockaddr_un to = {.sun_family = AF_UNIX, .sun_path = _PATH_LOG};
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    char line[LINE_CAP];

    if (fd < 0)
        return;
    (void)snprintf(line, sizeof(line), "<%d>%s[%d]: %s", LOG_DAEMON | levels[level].priority,
                   program_name, (int)getpid(), text);
    (void)sendto(fd, line, strlen(line), MSG_DONTWAIT, (struct sockaddr *)&to, sizeof(to));
    close(fd);
}

/* A thread with a descriptor table of its own borrows the process's stderr. */
static int find_stderr(void)
{
    if (fcntl(STDERR_FILENO, F_GETFD) >= 0)
        return STDERR_FILENO;
    return (int)syscall(SYS_pidfd_getfd, syscall(SYS_pidfd_open, getpid(), 0), STDERR_FILENO, 0);
}

void log_event_in_handler(enum log_event event, const char *fmt, ...)
{
    struct pollfd out = {.events = POLLOUT};
    char text[256];
    va_list ap;

    va_start(ap, fmt);
    compose(text, sizeof(text), log_event_name(event), fmt, ap);
    va_end(ap);
    if (atomic_load(&syslog_on))
        send_to_syslog(events[event].level, text);
    else if ((out.fd = find_stderr()) >= 0 && poll(&out, 1, 0) == 1 && out.revents == POLLOUT)
        write_stderr(out.fd, events[event].level, text);
}

/* Bytes that would end the quotes or the line, or fool the reader. */
static bool needs_escape(unsigned char c)
{
    return c < 0x20 || c >= 0x7f || c == '"' || c == '\\';
}

const char *log_quote(const void *data, unsigned long len)
{
    static _Thread_local char slots[QUOTE_SLOTS][QUOTE_CAP];
    static _Thread_local unsigned turn;
    char *out = slots[turn++ % QUOTE_SLOTS];
    const unsigned char *in = data;
    bool plain = len > 0;
    size_t n = 0;

    for (unsigned long i = 0; plain && i < len; i++)
        plain = !needs_escape(in[i]) && in[i] != ' ' && in[i] != '=';
    if (!plain)
        out[n++] = '"';
    for (unsigned long i = 0; i < len; i++) {
        size_t width = needs_escape(in[i]) ? 4 : 1;

        /* Keep room for the closing quote, the mark and the NUL. */
        if (n + width + 1 + sizeof(cut_mark) > QUOTE_CAP) {
            memcpy(out + n, plain ? "..." : "\"...", plain ? 4 : 5);
            return out;
        }
        if (width == 4)
            (void)snprintf(out + n, QUOTE_CAP - n, "\\x%02x", in[i]);
        else
            out[n] = (char)in[i];
        n += width;
    }
    if (!plain)
        out[n++] = '"';
    out[n] = '\0';
    return out;
}

const char *log_text(const char *text)
{
    return log_quote(text, strlen(text));
}
