/* watchdog.c - aborts the FUSE connection if kvfs is killed, see watchdog.h. */
#include "fs/watchdog.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>

/* Only system calls, since the parent has threads. */
static _Noreturn void watch(int abort_fd, pid_t parent)
{
    sigset_t set;

    sigfillset(&set);
    (void)sigprocmask(SIG_SETMASK, &set, NULL);
    if (prctl(PR_SET_PDEATHSIG, SIGRTMIN) < 0 || getppid() != parent || dup2(abort_fd, 0) < 0)
        _exit(0);
    closefrom(1);
    (void)setsid();
    (void)prctl(PR_SET_NAME, "fuse-watchdog"); /* to outlive `pkill -9 kvfs` */
    sigemptyset(&set);
    sigaddset(&set, SIGRTMIN);
    while (sigwaitinfo(&set, NULL) < 0)
        continue;
    _exit(write(0, "1", 1) < 0);
}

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

int watchdog_open_abort(dev_t device)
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

pid_t watchdog_start(dev_t device)
{
    pid_t parent = getpid(), child;
    int fd = watchdog_open_abort(device);

    if (fd < 0)
        return -errno;
    child = fork();
    if (child == 0)
        watch(fd, parent);
    if (child < 0)
        child = -errno;
    close(fd);
    return child;
}

void watchdog_stop(pid_t child)
{
    if (child <= 0 || waitpid(child, NULL, WNOHANG) != 0)
        return;
    (void)kill(child, SIGKILL);
    (void)TEMP_FAILURE_RETRY(waitpid(child, NULL, 0));
}
