/*
 * supervisor.c - one event loop for signals, the current worker, and the *candidate*: the worker
 * that a reload has started, and that does not serve yet.
 */
#include "fs/process/supervisor.h"

#include <assert.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/process.h"
#include "common/io/spool.h"
#include "fs/base/mountpoint.h"
#include "fs/process/daemonize.h"
#include "fs/process/ipc.h"
#include "fs/process/connection.h"

#define FAULTS_MAX 3U /* this many crashes in quick succession end the mount */
#define FAULT_PERIOD_US 10000000U
#define START_LIMIT_MS 30000U /* time for a candidate to start, added to the mount's timeout */
#define EXIT_LIMIT_MS 500U    /* for a worker to exit after a hand-over; calls wait meanwhile */
#define OOM_SCORE_ADJ (-900)

enum child_state {
    CHILD_NONE,
    CHILD_STARTING,
    CHILD_READY,
    CHILD_RESTORING,
    CHILD_SERVING,
    CHILD_HANDED_OVER,
    CHILD_STOPPED,
};

struct child {
    enum child_state state;
    enum worker_role role;
    pid_t pid;
    bool is_reaped;
    int status; /* from waitpid(); valid if is_reaped */
    int socket, program;
    struct err failure;
};
#define NO_CHILD ((struct child){.socket = -1, .program = -1})

struct supervisor {
    const struct options *opts;
    const struct config *cfg;
    char *program_path;
    int program; /* the descriptor of the executable whose worker served last */
    int state_fd, requests_fd, signal_fd, ready_fd;
    struct connection connection;

    struct child worker, candidate;
    pid_t crashed_pid;    /* a worker that was replaced before it could be reaped */
    pid_t retired_pid;    /* likewise, after it had handed over */
    uint64_t deadline_us; /* for the candidate's start or the worker's exit; 0: none */
    uint64_t cluster_id;  /* that a worker has joined; 0: none yet */
    struct restarts restarts;
    unsigned n_faults;
    uint64_t fault_us;
    int stop_signal; /* 0: no stop signal has come */
    struct err *why; /* explains the error that ends the loop */
};

/* --- children --- */

static void close_fd(int fd)
{
    if (fd >= 0)
        close(fd);
}

static void signal_child(const struct child *c, int sig)
{
    if (c->pid > 0 && !c->is_reaped)
        (void)kill(c->pid, sig);
}

/* Closes the IPC socket. A worker that still runs then exits. */
static void dismiss(struct child *c)
{
    close_fd(c->socket);
    close_fd(c->program);
    *c = NO_CHILD;
}

/* Sets c->failure on an error. */
static int start_child(struct supervisor *s, struct child *c, enum worker_role role)
{
    const struct options *o = s->opts;
    const char *mode = o->debug ? "-d" : o->foreground ? "-f" : NULL;
    const char *argv[] = {s->program_path,
                          "--worker",
                          s->cfg->absolute_path,
                          o->mountpoint,
                          "-o",
                          (const char *)o->given.data,
                          mode,
                          NULL};
    struct ipc_message start = {
        .type = IPC_START, .role = role, .cluster_id = s->cluster_id, .restarts = s->restarts};
    struct spawn_args args = {.argv = argv, .state_fd = s->state_fd, .requests_fd = s->requests_fd};

    c->program = args.program = role == WORKER_RESTARTED
                                    ? fcntl(s->program, F_DUPFD_CLOEXEC, 0)
                                    : open(s->program_path, O_PATH | O_CLOEXEC);
    c->pid = c->program >= 0 ? ipc_spawn_worker(&args, &c->socket) : -errno;
    if (c->pid < 0)
        return err_set(&c->failure, c->pid, "%s", strerror(-c->pid));
    c->state = CHILD_STARTING;
    c->role = role;
    err_set(&c->failure, 0, "the worker has ended before it served");
    start.restarts.n_reloads += role == WORKER_RELOADED;
    (void)snprintf(start.text, sizeof(start.text), "%s",
                   o->token_file != NULL ? o->token_file : "");
    ipc_send(c->socket, &start, -1);
    return 0;
}

static int start_worker(struct supervisor *s, enum worker_role role)
{
    int err;

    assert(s->worker.state == CHILD_NONE && role != WORKER_RELOADED);
    err = start_child(s, &s->worker, role);
    if (s->stop_signal != 0) /* or the new worker might keep waiting for its configuration */
        signal_child(&s->worker, s->stop_signal);
    return err < 0 ? err_set(s->why, err, "%s: %s", s->program_path, s->worker.failure.msg) : 0;
}

static void let_serve(struct supervisor *s)
{
    struct ipc_message serve = {.type = IPC_SERVE, .device = s->connection.device};

    assert(s->worker.state == CHILD_STARTING || s->worker.state == CHILD_READY);
    assert(s->candidate.state == CHILD_NONE); /* only one process may read requests */
    s->worker.state = CHILD_RESTORING;
    ipc_send(s->worker.socket, &serve, fuse_session_fd(s->connection.session));
}

static int check_cluster(const struct supervisor *s, uint64_t cluster_id, struct err *why)
{
    if (s->cfg->cluster_id == 0 || s->cfg->cluster_id == cluster_id)
        return 0;
    return err_set(why, -EBADE, "%s now describes another cluster", s->cfg->absolute_path);
}

/* --- reloading --- */

static void drop_candidate(struct supervisor *s)
{
    struct child *c = &s->candidate;

    if (c->state != CHILD_READY) { /* otherwise the worker is handing over already */
        err_wrap(&c->failure, 0, "cannot start %s", s->program_path);
        ipc_say(s->worker.socket, IPC_NO_RELOAD, c->failure.msg);
        s->deadline_us = 0;
    }
    dismiss(c);
}

static void start_candidate(struct supervisor *s)
{
    s->deadline_us = clock_now_us() + (START_LIMIT_MS + s->opts->timeout_ms) * UINT64_C(1000);
    if (start_child(s, &s->candidate, WORKER_RELOADED) < 0)
        drop_candidate(s);
}

static void hear_candidate(struct supervisor *s)
{
    struct child *c = &s->candidate;
    struct ipc_message m;
    bool has_spoken = ipc_receive(c->socket, &m);

    if (has_spoken && m.type == IPC_READY && check_cluster(s, m.cluster_id, &c->failure) == 0) {
        c->state = CHILD_READY;
        s->deadline_us = 0;
        ipc_say(s->worker.socket, IPC_HAND_OVER, "");
        return;
    }
    if (has_spoken && m.type == IPC_FAILED)
        err_set(&c->failure, 0, "%s", m.text);
    drop_candidate(s);
}

/* --- the worker --- */

static void log_fatal_signal(pid_t pid, int status)
{
    if (WIFSIGNALED(status))
        log_event(EVENT_WORKER_KILLED, "pid=%d signal=%s", pid,
                  log_text(strsignal(WTERMSIG(status))));
}

/*
 * A crash after the hand-over loses nothing, but is still a bug. SIGKILL is not logged, because the
 * supervisor itself sends it after EXIT_LIMIT_MS.
 */
static void check_retired_worker(pid_t pid, int status)
{
    if (!WIFSIGNALED(status) || WTERMSIG(status) != SIGKILL)
        log_fatal_signal(pid, status);
}

/*
 * Counts a crash, and fails at FAULTS_MAX. SIGKILL does not count: it comes from outside, so the
 * next worker may well succeed.
 */
static int count_fault(struct supervisor *s, pid_t pid, int status)
{
    log_fatal_signal(pid, status);
    if (WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL)
        return 0;
    s->n_faults = clock_now_us() < s->fault_us + FAULT_PERIOD_US ? s->n_faults + 1 : 1;
    s->fault_us = clock_now_us();
    if (s->n_faults < FAULTS_MAX)
        return 0;
    return err_set(s->why, -ENOTRECOVERABLE, "%u workers in a row have crashed", FAULTS_MAX);
}

static int restart_worker(struct supervisor *s)
{
    const struct child *w = &s->worker;

    if (w->role == WORKER_FIRST && w->state < CHILD_SERVING)
        return err_set(s->why, -ENOTRECOVERABLE, "%s", w->failure.msg);
    if (s->opts->policy.is_fenced) /* a service must not continue after losing writes */
        return err_set(s->why, -ENOTRECOVERABLE, "the worker of an exclusive mount has ended");
    if (!w->is_reaped)
        s->crashed_pid = w->pid;
    else if (count_fault(s, w->pid, w->status) < 0)
        return -ENOTRECOVERABLE;
    log_event(EVENT_WORKER_CRASHED, "mountpoint=%s reason=%s effect=restarting",
              log_text(s->opts->mountpoint),
              log_text(w->state < CHILD_SERVING ? w->failure.msg : "it has ended unexpectedly"));
    s->restarts.n_crashes++;
    dismiss(&s->worker);
    dismiss(&s->candidate);
    return start_worker(s, WORKER_RESTARTED);
}

static int replace_worker(struct supervisor *s)
{
    s->deadline_us = 0;
    if (s->worker.state != CHILD_HANDED_OVER || s->candidate.state != CHILD_READY)
        return restart_worker(s);
    if (s->worker.is_reaped)
        check_retired_worker(s->worker.pid, s->worker.status);
    else
        s->retired_pid = s->worker.pid;
    dismiss(&s->worker);
    s->worker = s->candidate;
    s->candidate = NO_CHILD;
    let_serve(s);
    return 0;
}

static int on_ready(struct supervisor *s, const struct ipc_message *m)
{
    int err = check_cluster(s, m->cluster_id, s->why);

    if (err == 0 && s->worker.role == WORKER_FIRST) {
        err = connection_open(&s->connection, s->opts, m->is_read_only, NULL, s->why);
        if (err == 0)
            err = connection_mount(&s->connection, s->opts, s->why);
    }
    if (err == 0)
        let_serve(s);
    return err;
}

static void on_serving(struct supervisor *s)
{
    struct child *w = &s->worker;

    assert(w->state == CHILD_RESTORING && w->program >= 0);
    w->state = CHILD_SERVING;
    close_fd(s->program);
    s->program = w->program;
    w->program = -1;
    s->restarts.n_reloads += w->role == WORKER_RELOADED;
    if (w->role == WORKER_FIRST)
        daemon_announce(s->ready_fd, s->cfg->path, s->opts->mountpoint);
    if (s->stop_signal != 0) /* the signal may have gone to the previous worker */
        signal_child(w, s->stop_signal);
}

static int hear_worker(struct supervisor *s)
{
    struct ipc_message m;

    if (!ipc_receive(s->worker.socket, &m))
        return replace_worker(s);
    switch (m.type) {
    case IPC_READY:
        return on_ready(s, &m);
    case IPC_SERVING:
        on_serving(s);
        break;
    case IPC_FAILED:
        if (s->worker.role == WORKER_RESTARTED && s->worker.state == CHILD_RESTORING)
            return err_set(s->why, -ENOTRECOVERABLE, "%s", m.text); /* a retry would fail too */
        err_set(&s->worker.failure, 0, "%s", m.text);
        break;
    case IPC_WANTS_RELOAD:
        start_candidate(s);
        break;
    case IPC_NO_RELOAD:
        dismiss(&s->candidate);
        break;
    case IPC_HANDED_OVER:
        s->worker.state = CHILD_HANDED_OVER;
        s->deadline_us = clock_now_us() + EXIT_LIMIT_MS * UINT64_C(1000);
        break;
    case IPC_STOPPED:
        s->worker.state = CHILD_STOPPED;
        break;
    case IPC_BOUND:
        s->cluster_id = m.cluster_id;
        break;
    default: /* a message type of a later release */
        break;
    }
    return 0;
}

/* --- the loop --- */

static int reap_children(struct supervisor *s)
{
    int status, err = 0;

    for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
        struct child *c = pid == s->worker.pid ? &s->worker : &s->candidate;

        if (c->pid == pid) {
            c->is_reaped = true;
            c->status = status;
        } else if (pid == s->crashed_pid) {
            err = count_fault(s, pid, status);
        } else if (pid == s->retired_pid) {
            check_retired_worker(pid, status);
        }
    }
    return err;
}

static void stop_worker(struct supervisor *s, int sig)
{
    s->stop_signal = sig;
    signal_child(&s->worker, sig);
}

static int hear_signal(struct supervisor *s)
{
    struct signalfd_siginfo info;

    if (read(s->signal_fd, &info, sizeof(info)) != sizeof(info))
        return 0;
    if (info.ssi_signo == SIGCHLD)
        return reap_children(s);
    stop_worker(s, (int)info.ssi_signo);
    return 0;
}

/*
 * Returns the FUSE descriptor to poll for an unmount, or -1. A restarted worker that waits for its
 * configuration cannot notice an unmount itself.
 */
static int unattended_connection(const struct supervisor *s)
{
    bool is_waiting = s->worker.role == WORKER_RESTARTED && s->worker.state == CHILD_STARTING;

    return is_waiting && s->stop_signal == 0 ? fuse_session_fd(s->connection.session) : -1;
}

static int handle_next_event(struct supervisor *s)
{
    struct pollfd sources[] = {{.fd = s->signal_fd, .events = POLLIN},
                               {.fd = s->worker.socket, .events = POLLIN},
                               {.fd = s->candidate.socket, .events = POLLIN},
                               {.fd = unattended_connection(s)}};
    uint64_t now_us = clock_now_us();

    if (s->deadline_us != 0 && now_us >= s->deadline_us) {
        signal_child(s->worker.state == CHILD_HANDED_OVER ? &s->worker : &s->candidate, SIGKILL);
        s->deadline_us = 0;
    }
    if (poll(sources, 4, s->deadline_us != 0 ? (int)((s->deadline_us - now_us) / 1000) + 1 : -1) <=
        0)
        return 0;
    if (sources[0].revents != 0)
        return hear_signal(s);
    if (sources[1].revents != 0)
        return hear_worker(s);
    if (sources[2].revents != 0)
        hear_candidate(s);
    else
        stop_worker(s, SIGTERM);
    return 0;
}

static void abandon_mount(struct supervisor *s)
{
    log_event(EVENT_MOUNT_ABORTED,
              "mountpoint=%s reason=%s remedy=\"unmount it and mount it again\"",
              log_text(s->opts->mountpoint), log_text(s->why->msg));
    connection_abort(&s->connection);
}

static int run(struct supervisor *s)
{
    struct child *w = &s->worker;
    int err = start_worker(s, WORKER_FIRST);
    bool is_abandoned;

    while (err == 0 && w->state != CHILD_STOPPED)
        err = handle_next_event(s);
    is_abandoned = err < 0 && s->program >= 0;
    if (is_abandoned)
        abandon_mount(s);
    dismiss(&s->candidate);
    close_fd(w->socket);
    w->socket = -1;
    if (w->pid > 0 && !w->is_reaped && !is_abandoned)
        (void)waitpid(w->pid, &w->status, 0);
    connection_close(&s->connection);
    if (err == 0 && !WIFEXITED(w->status))
        return err_set(s->why, -EIO, "the worker has crashed while it stopped");
    return err < 0 ? err : WEXITSTATUS(w->status);
}

/* --- starting --- */

/* Refuses paths below the mount point: a new worker that opened one would wait for itself. */
static int check_paths(const struct supervisor *s)
{
    const char *paths[] = {s->program_path,         s->cfg->absolute_path, s->cfg->tls.ca_file,
                           s->cfg->auth.token_file, s->opts->token_file,   spool_get_dir()};

    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        if (mountpoint_covers(s->opts->mountpoint, paths[i]))
            return err_set(s->why, -EINVAL, "%s would be hidden by the mount", paths[i]);
    }
    return 0;
}

/* Workers inherit the score. Lowering it needs CAP_SYS_RESOURCE. */
static void lower_oom_score(void)
{
    int fd = open("/proc/self/oom_score_adj", O_RDWR | O_CLOEXEC);
    char text[16] = "";

    if (fd >= 0 && read(fd, text, sizeof(text) - 1) > 0 && strtol(text, NULL, 10) > OOM_SCORE_ADJ)
        (void)dprintf(fd, "%d", OOM_SCORE_ADJ);
    close_fd(fd);
}

static int prepare(struct supervisor *s)
{
    struct stat config;
    sigset_t signals;

    process_stop_signals(&signals);
    sigaddset(&signals, SIGCHLD);
    (void)sigprocmask(SIG_BLOCK, &signals, NULL);
    (void)signal(SIGCHLD, SIG_DFL);
    s->signal_fd = signalfd(-1, &signals, SFD_CLOEXEC);
    s->state_fd = memfd_create("kvfs-state", MFD_CLOEXEC);
    s->requests_fd = memfd_create("kvfs-requests", MFD_CLOEXEC);
    s->program_path = config_resolve_path(NULL, (const char *)getauxval(AT_EXECFN));
    if (s->signal_fd < 0 || s->state_fd < 0 || s->requests_fd < 0 || s->program_path == NULL)
        return err_set(s->why, -ENOMEM, "%s", strerror(errno));
    if (!notifier_can_isolate())
        return err_set(s->why, -EPERM,
                       "it needs close_range(2) or unshare(2), and both are denied");
    if (stat(s->cfg->absolute_path, &config) < 0 || !S_ISREG(config.st_mode))
        return err_set(s->why, -EINVAL, "%s must be a regular file", s->cfg->path);
    lower_oom_score();
    (void)prctl(PR_SET_NAME, "fuse-supervisor"); /* to outlive `pkill -9 kvfs` */
    return check_paths(s);
}

int supervise(const struct options *opts, const struct config *cfg, int ready_fd, struct err *why)
{
    struct supervisor s = {.opts = opts,
                           .cfg = cfg,
                           .program = -1,
                           .ready_fd = ready_fd,
                           .worker = NO_CHILD,
                           .candidate = NO_CHILD,
                           .why = why};
    int result = prepare(&s);

    result = result < 0 ? err_wrap(why, result, "option restart") : run(&s);
    dismiss(&s.worker);
    close_fd(s.program);
    close_fd(s.signal_fd);
    close_fd(s.state_fd);
    close_fd(s.requests_fd);
    free(s.program_path);
    return result;
}
