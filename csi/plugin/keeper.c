/* keeper.c - runs kvfs in the foreground, and passes its log on, and stop signals to it. */
#include "csi/plugin/keeper.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/host/process.h"
#include "csi/plugin/loss.h"

#define RESAVE_MS 10000

/* The descriptors stay open until the process ends. */
struct keeper {
    const char *run_dir;
    struct mount_name name;
    struct mount_spec spec;
    struct volume_record record;
    struct keeper_status status;
    pid_t kvfs;
    int signal_fd, notify_fd, log_pipe[2];
    char line[sizeof(struct err)]; /* the start of the log line that is being read */
    size_t line_len;
};

/* The socket is named through /proc, because the record's own path may be too long for one. */
static int open_event_sources(struct keeper *k)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    sigset_t signals;

    process_block_signals(&signals);
    sigaddset(&signals, SIGCHLD);
    (void)sigprocmask(SIG_BLOCK, &signals, NULL);
    (void)snprintf(address.sun_path, sizeof(address.sun_path), "/proc/%d/cwd/" RECORD_NOTIFY_SOCKET,
                   getpid());
    k->signal_fd = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);
    k->notify_fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    if (k->signal_fd < 0 || k->notify_fd < 0 || chdir(k->record.dir) < 0)
        return -errno;
    (void)unlink(RECORD_NOTIFY_SOCKET);
    if (bind(k->notify_fd, (struct sockaddr *)&address, sizeof(address)) < 0 ||
        setenv("NOTIFY_SOCKET", address.sun_path, 1) < 0 || pipe2(k->log_pipe, O_CLOEXEC) < 0 ||
        fcntl(k->log_pipe[0], F_SETFL, O_NONBLOCK) < 0)
        return -errno;
    return 0;
}

static int start_kvfs(struct keeper *k, const struct plugin_options *o)
{
    struct buf options = {0};
    pid_t parent = getpid();
    sigset_t none;

    k->kvfs = fork();
    if (k->kvfs != 0)
        return k->kvfs < 0 ? -errno : 0;
    buf_addf(&options, VOLUME_BASE_OPTIONS "%s,subdir=%s%s,fsname=%s%s", k->spec.options, o->prefix,
             k->name.handle, mount_role_prefix(ROLE_VOLUME), k->name.text);
    if (o->token_file != NULL)
        buf_addf(&options, ",token_file=%s", o->token_file);
    buf_u8(&options, 0);
    sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    /* The plugin takes the keeper's end for the mount's, so kvfs must not go on alone. */
    if (options.err == 0 && dup2(k->log_pipe[1], STDERR_FILENO) >= 0 &&
        prctl(PR_SET_PDEATHSIG, SIGTERM) == 0 && getppid() == parent)
        execl(o->kvfs, o->kvfs, o->config, k->spec.staging, "-f", "-o", options.data, NULL);
    fprintf(stderr, "kvfs: cannot run %s: %s\n", o->kvfs, strerror(errno));
    _exit(1);
}

static bool explains_failure_or_delay(const struct log_line *line)
{
    return line->is_error || line->event == EVENT_WAITING_FOR_QUORUM ||
           line->event == EVENT_WAITING_FOR_TREE;
}

static void end_line(struct keeper *k)
{
    struct log_line line;

    k->line[k->line_len] = '\0';
    k->line_len = 0;
    line = log_line_parse(k->line);
    loss_inspect_line(k->run_dir, &k->name, strstr(k->spec.options, ",writebehind") != NULL, &line);
    if (explains_failure_or_delay(&line)) {
        err_set(&k->status.diagnostic, 0, "%s", line.message);
        (void)record_save_status(&k->record, &k->status);
    }
}

static void relay_log(struct keeper *k)
{
    char piece[4096];
    ssize_t len;

    while ((len = read(k->log_pipe[0], piece, sizeof(piece))) > 0) {
        (void)!write(STDERR_FILENO, piece, (size_t)len);
        for (ssize_t i = 0; i < len; i++) {
            if (piece[i] == '\n')
                end_line(k);
            else if (k->line_len < sizeof(k->line) - 1) /* only ASCII can be cut anywhere */
                k->line[k->line_len++] =
                    (char)(piece[i] >= ' ' && piece[i] <= '~' ? piece[i] : '?');
        }
    }
}

static void read_notification(struct keeper *k)
{
    char text[64] = "";

    if (read(k->notify_fd, text, sizeof(text) - 1) <= 0 || strcmp(text, "READY=1") != 0)
        return;
    k->status = (struct keeper_status){.phase = KEEPER_MOUNTED};
    (void)record_save_status(&k->record, &k->status);
}

static int await_kvfs(struct keeper *k)
{
    struct pollfd events[] = {
        {k->log_pipe[0], POLLIN, 0}, {k->notify_fd, POLLIN, 0}, {k->signal_fd, POLLIN, 0}};
    struct err *why = &k->status.diagnostic;
    struct signalfd_siginfo info;
    int status = 0;

    while (waitpid(k->kvfs, &status, WNOHANG) == 0) {
        /* A restarted plugin clears the status if it has just missed this keeper's start. */
        if (poll(events, 3, RESAVE_MS) == 0)
            (void)record_save_status(&k->record, &k->status);
        relay_log(k);
        read_notification(k);
        if (read(k->signal_fd, &info, sizeof(info)) > 0 && info.ssi_signo != SIGCHLD)
            (void)kill(k->kvfs, SIGTERM);
    }
    relay_log(k);
    if (WIFSIGNALED(status))
        return err_set(why, -EIO, "kvfs was killed by signal %d", WTERMSIG(status));
    if (status == 0 || why->msg[0] == '\0')
        err_set(why, 0, "kvfs exited with status %d", WEXITSTATUS(status));
    return status == 0 ? 0 : -EIO;
}

int keeper_run(const struct plugin_options *o, struct err *why)
{
    struct keeper k = {.run_dir = o->run_dir, .status.phase = KEEPER_STARTING};
    int err;

    if (o->kvfs == NULL)
        return err_set(why, -EINVAL, "--keep needs --kvfs");
    if (mount_name_parse(o->keep, &k.name, why) < 0)
        return -EINVAL;
    (void)prctl(PR_SET_NAME, KEEPER_PROGRAM);
    record_locate(&k.record, o->run_dir, o->keep);
    err = record_lock(&k.record);
    if (err < 0)
        return err_set(why, err, "cannot lock %s: %s", k.record.dir, strerror(-err));
    err = record_load_spec(&k.record, &k.spec);
    if (err == 0)
        err = open_event_sources(&k);
    if (err == 0)
        err = record_save_status(&k.record, &k.status);
    if (err == 0)
        err = start_kvfs(&k, o);
    if (err == 0)
        err = await_kvfs(&k);
    else
        err_set(&k.status.diagnostic, err, "cannot start kvfs: %s", strerror(-err));
    k.status.phase = err == 0 ? KEEPER_FINISHED : KEEPER_FAILED;
    (void)record_save_status(&k.record, &k.status);
    *why = k.status.diagnostic;
    return err;
}
