/* daemonize.c - goes into the background once the mount works. */
#include "fs/process/daemonize.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "common/base/log.h"
#include "common/host/process.h"

int daemon_start(int fail_code, int *ready_fd)
{
    int fds[2], err;
    pid_t pid;
    char byte;

    if (pipe2(fds, O_CLOEXEC) < 0)
        return -errno;
    pid = fork();
    if (pid < 0) {
        err = -errno;
        close(fds[0]);
        close(fds[1]);
        return err;
    }
    if (pid == 0) {
        close(fds[0]);
        *ready_fd = fds[1];
        return 0;
    }
    close(fds[1]);
    _exit(TEMP_FAILURE_RETRY(read(fds[0], &byte, 1)) == 1 ? 0 : fail_code);
}

void daemon_detach(void)
{
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    log_to_syslog();
    (void)setsid();
    (void)!chdir("/");
    if (null >= 0) {
        (void)dup2(null, STDIN_FILENO);
        (void)dup2(null, STDOUT_FILENO);
        (void)dup2(null, STDERR_FILENO);
        if (null > STDERR_FILENO)
            close(null);
    }
}

void daemon_announce(int ready_fd, const char *config, const char *mountpoint)
{
    if (ready_fd >= 0)
        daemon_detach();
    log_event(EVENT_MOUNTED, "config=%s mountpoint=%s", log_text(config),
              log_text(mountpoint));
    process_notify("READY=1");
    if (ready_fd < 0)
        return;
    (void)TEMP_FAILURE_RETRY(write(ready_fd, "", 1));
    close(ready_fd);
}
