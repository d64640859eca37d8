/* launcher.c - runs the keeper through systemd-run, or else in a session of its own. */
#include "csi/plugin/launcher.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#include "csi/plugin/keeper.h"

#define ARGUMENTS_MAX 32
#define ATTEMPTS_MAX 10 /* systemd refuses the unit's name until it has collected the last one */

struct command {
    char *argv[ARGUMENTS_MAX + 1];
    char text[12 * PATH_CAP];
    size_t n, text_len;
};

struct launch {
    const char *program;
    const struct command *command;
    struct err output;
};

__attribute__((format(printf, 2, 3))) static void add(struct command *c, const char *format, ...)
{
    char *argument = c->text + c->text_len;
    va_list values;

    va_start(values, format);
    c->text_len += 1 + (size_t)vsnprintf(argument, sizeof(c->text) - c->text_len, format, values);
    va_end(values);
    assert(c->n < ARGUMENTS_MAX && c->text_len < sizeof(c->text));
    c->argv[c->n++] = argument;
}

static void add_unit(struct command *c, const struct volume *v)
{
    static const char *const properties[] = {
        "Type=exec",
        "KillMode=mixed",
        "TimeoutStopSec=15min",
        "OOMPolicy=continue", /* kvfs replaces a worker that was killed */
        "OOMScoreAdjust=-900",
        "RefuseManualStop=yes", /* needrestart would restart the unit after an upgrade */
        "SyslogIdentifier=kvfs",
        /* At shutdown, the mount ends after its users and before the cluster. */
        "After=network-online.target kvnode.target",
        "Before=kvfs-csi-plugin.service kubelet.service k3s.service k3s-agent.service",
    };

    add(c, "systemd-run");
    add(c, "--quiet");
    add(c, "--collect");
    add(c, "--unit=kvfs-volume-%s.service", v->name.text);
    add(c, "--description=kvfs volume %s", v->name.text);
    for (size_t i = 0; i < sizeof(properties) / sizeof(properties[0]); i++)
        add(c, "--property=%s", properties[i]);
    add(c, "--property=ExecReload=%s --reload %s", v->plugin->paths.kvfs, v->spec.staging);
    add(c, "--");
}

static void add_keeper_options(struct command *c, const struct volume *v)
{
    const struct paths *paths = &v->plugin->paths;

    add(c, "--keep=%s", v->name.text);
    add(c, "--run-dir=%s", paths->run_dir);
    add(c, "--kvfs=%s", paths->kvfs);
    add(c, "--config=%s", paths->config);
    add(c, "--prefix=%s", v->plugin->opts.prefix);
    if (paths->token_file[0] != '\0')
        add(c, "--token-file=%s", paths->token_file);
}

static int run_detached(void *data)
{
    const struct launch *l = data;
    pid_t pid = access(l->program, X_OK) < 0 || setsid() < 0 ? -1 : _Fork();

    if (pid == 0) {
        execv(l->program, l->command->argv);
        _exit(127);
    }
    return pid < 0 ? -errno : 0;
}

static int run_to_end(void *data)
{
    struct launch *l = data;
    int status, output = memfd_create("output", MFD_CLOEXEC);
    pid_t pid = output < 0 ? -1 : _Fork();

    if (pid == 0) {
        if (dup2(output, STDERR_FILENO) >= 0)
            execvp(l->program, l->command->argv);
        _exit(127);
    }
    if (pid < 0 || waitpid(pid, &status, 0) < 0)
        return -errno;
    l->output = (struct err){""};
    (void)!pread(output, l->output.msg, sizeof(l->output.msg) - 1, 0);
    l->output.msg[strcspn(l->output.msg, "\n")] = '\0';
    if (status == 0)
        return 0;
    return WEXITSTATUS(status) == 127 ? -ENOENT : -EIO;
}

static int await_status(const struct volume *v, struct err *why)
{
    struct keeper_status status;

    while (record_load_status(&v->record, &status) < 0 || status.phase == KEEPER_ABSENT) {
        if (!pause_before(v->deadline_us))
            return err_set(why, -ETIMEDOUT, "the mount's process has not started yet");
    }
    return 0;
}

static bool uses_systemd(enum launcher choice)
{
    return choice == LAUNCHER_AUTO ? access("/run/systemd/system", F_OK) == 0
                                   : choice == LAUNCHER_SYSTEMD;
}

int launch_keeper(const struct volume *v, struct err *why)
{
    bool is_unit = uses_systemd(v->plugin->opts.launcher);
    const char *self = v->plugin->paths.self;
    struct command command = {0};
    struct launch l = {.program = is_unit ? "systemd-run" : self, .command = &command};
    int err, n_attempts = 0;

    if (is_unit)
        add_unit(&command, v);
    add(&command, "%s", is_unit ? self : KEEPER_PROGRAM);
    add_keeper_options(&command, v);
    record_clear_status(&v->record);
    do
        err = child_run(is_unit ? run_to_end : run_detached, &l, sizeof(l), v->deadline_us);
    while (err == -EIO && ++n_attempts < ATTEMPTS_MAX && pause_before(v->deadline_us));
    if (err < 0)
        return err_set(why, err == -ETIMEDOUT ? err : -EIO, "%s: %s", l.program,
                       l.output.msg[0] != '\0' ? l.output.msg : strerror(-err));
    return await_status(v, why);
}
