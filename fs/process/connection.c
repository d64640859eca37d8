/* connection.c - the calls of libfuse that begin and end a mount, and FUSE's control files. */
#include "fs/process/connection.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

#include "fs/base/crash_guard.h"
#include "fs/base/mountpoint.h"

/* --- aborting --- */

/* Returns a private mount of the FUSE control file system, which needs root; or -1. */
static int mount_control(void)
{
    int context = fsopen("fusectl", FSOPEN_CLOEXEC), dir = -1;

    if (context < 0)
        return -1;
    if (fsconfig(context, FSCONFIG_CMD_CREATE, NULL, NULL, 0) == 0)
        dir = fsmount(context, FSMOUNT_CLOEXEC, 0);
    close(context);
    return dir;
}

/* The file is opened early, since the device number may later be another mount's. */
static int open_abort_file(dev_t device)
{
    static const char control[] = "/sys/fs/fuse/connections/";
    char path[64];
    int fd, dir;

    (void)snprintf(path, sizeof(path), "%s%u/abort", control, minor(device));
    fd = open(path, O_WRONLY | O_CLOEXEC);
    if (fd < 0 && (dir = mount_control()) >= 0) {
        fd = openat(dir, path + sizeof(control) - 1, O_WRONLY | O_CLOEXEC);
        close(dir);
    }
    return fd;
}

void connection_abort(struct connection *c)
{
    c->mountpoint = NULL;
    if (c->abort_fd >= 0)
        (void)!write(c->abort_fd, "1", 1);
}

/* The watchdog. It may only make system calls, since it was forked from a threaded process. */
[[noreturn]] static void watch(int abort_fd, pid_t parent)
{
    sigset_t set;

    sigfillset(&set);
    (void)sigprocmask(SIG_SETMASK, &set, NULL);
    if (prctl(PR_SET_PDEATHSIG, WATCHDOG_SIGNAL) < 0 || getppid() != parent ||
        dup2(abort_fd, 0) < 0)
        _exit(0);
    closefrom(1);
    (void)setsid();
    (void)prctl(PR_SET_NAME, "fuse-watchdog"); /* to outlive `pkill -9 kvfs` */
    sigemptyset(&set);
    sigaddset(&set, WATCHDOG_SIGNAL);
    while (sigwaitinfo(&set, NULL) < 0)
        continue;
    _exit(write(0, "1", 1) < 0);
}

pid_t connection_start_watchdog(const struct connection *c)
{
    pid_t parent = getpid(), child;

    if (c->abort_fd < 0)
        return -EPERM;
    child = fork();
    if (child == 0)
        watch(c->abort_fd, parent);
    return child < 0 ? -errno : child;
}

void connection_stop_watchdog(pid_t child)
{
    if (child <= 0 || waitpid(child, NULL, WNOHANG) != 0)
        return;
    (void)kill(child, SIGKILL);
    (void)TEMP_FAILURE_RETRY(waitpid(child, NULL, 0));
}

/* --- mounting --- */

/* libfuse gets the mount's name for /proc/mounts, and the FUSE options of the command line. */
int connection_open(struct connection *c, const struct options *opts, bool is_read_only,
                    struct mount *m, struct err *why)
{
    char *source = realpath(opts->config, NULL);
    struct fuse_args args = FUSE_ARGS_INIT(0, NULL);
    struct buf list = {0};
    int err = -ENOMEM;

    c->abort_fd = -1;
    /* The user's own fsname= comes later, and so overrides this default. */
    options_add_escaped(&list, "fsname", source != NULL ? source : opts->config);
    buf_add_span(&list, buf_span(&opts->fuse));
    if ((opts->flags & MS_NOSYMFOLLOW) && HAVE_LIBFUSE_3_17)
        buf_add_str(&list, "nosymfollow,");
    if (is_read_only)
        buf_add_str(&list, "ro,");
    buf_add_str(&list, "noatime,"); /* reading never updates the atime, whatever the options say */
    buf_add_str(&list, "subtype=kvfs");
    buf_u8(&list, 0);
    free(source);
    if (list.err == 0 && fuse_opt_add_arg(&args, "kvfs") == 0 &&
        fuse_opt_add_arg(&args, "-o") == 0 &&
        fuse_opt_add_arg(&args, (const char *)list.data) == 0) {
        c->session = fuse_session_new(&args, &ops_table, sizeof(ops_table), m);
        err = c->session == NULL ? -EINVAL : 0; /* libfuse has printed the reason */
    }
    fuse_opt_free_args(&args);
    buf_fini(&list);
    return err < 0 ? err_set(why, err, "starting: %s", strerror(-err)) : 0;
}

int connection_mount(struct connection *c, const struct options *opts, struct err *why)
{
    int err = 0;

    if (fuse_session_mount(c->session, opts->mountpoint) != 0)
        return err_set(why, -EIO, "%s: cannot be mounted", opts->mountpoint);
    if (!mountpoint_is_descriptor(opts->mountpoint)) {
        c->mountpoint = opts->mountpoint;
        c->device = mountpoint_device(opts->mountpoint);
        c->abort_fd = open_abort_file(c->device);
    }
    if ((opts->flags & MS_NOSYMFOLLOW) && !HAVE_LIBFUSE_3_17)
        err = mountpoint_set_nosymfollow(opts->mountpoint);
    if (err < 0)
        err_set(why, err, "nosymfollow needs libfuse 3.17, or root and Linux 5.14: %s",
                strerror(-err));
    return err;
}

int connection_attach(struct connection *c, int fd, struct err *why)
{
    char path[32];

    (void)snprintf(path, sizeof(path), "/dev/fd/%d", fd);
    if (fuse_session_mount(c->session, path) != 0)
        return err_set(why, -EIO, "libfuse does not accept the descriptor of an existing mount");
    return 0;
}

/*
 * libfuse unmounts by path, but after `umount -l` another file system may be mounted there. If the
 * session's descriptor polls as broken, libfuse frees its state without unmounting. So when the
 * path must not be unmounted, a broken pipe replaces the descriptor, which closes the original.
 */
void connection_close(struct connection *c)
{
    bool is_safe = c->mountpoint != NULL && mountpoint_device(c->mountpoint) == c->device;
    int fds[2];

    if (c->session == NULL)
        return;
    if (!is_safe && pipe(fds) == 0) {
        close(fds[0]);
        is_safe = dup2(fds[1], fuse_session_fd(c->session)) >= 0;
        close(fds[1]);
    }
    if (is_safe)
        fuse_session_unmount(c->session);
    fuse_session_destroy(c->session);
    if (c->abort_fd >= 0)
        close(c->abort_fd);
}
