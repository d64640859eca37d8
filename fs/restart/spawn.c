/* spawn.c - forks, arranges a worker's descriptors, and executes its program. */
#include "fs/restart/spawn.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fs/restart/channel.h"

#define FD_PROGRAM WORKER_FD_END

/* Gives each descriptor its index as its number, and closes all others but the standard ones. */
static bool arrange(int fds[FD_PROGRAM + 1])
{
    for (int i = WORKER_FD_FUSE; i <= FD_PROGRAM; i++)
        fds[i] = fcntl(fds[i], F_DUPFD, FD_PROGRAM + 1);
    for (int i = WORKER_FD_FUSE; i <= FD_PROGRAM; i++) {
        if (dup3(fds[i], i, i == FD_PROGRAM ? O_CLOEXEC : 0) < 0)
            return false;
    }
    closefrom(FD_PROGRAM + 1);
    return true;
}

static _Noreturn void become_worker(const struct spawn_args *args, int socket)
{
    int fds[] = {[WORKER_FD_FUSE] = args->program,
                 [WORKER_FD_CHANNEL] = socket,
                 [WORKER_FD_STATE] = args->state_fd,
                 [WORKER_FD_REQUESTS] = args->requests_fd,
                 [FD_PROGRAM] = args->program};
    union {
        const char *const *given;
        char *const *for_exec;
    } argv = {args->argv};

    if (chdir("/") == 0 && arrange(fds)) {
        (void)fexecve(FD_PROGRAM, argv.for_exec, environ);
        channel_say(WORKER_FD_CHANNEL, CHANNEL_FAILED, strerror(errno));
    }
    _exit(EXIT_FAILURE);
}

pid_t spawn_worker(const struct spawn_args *args, int *socket)
{
    int ends[2];
    pid_t pid;

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) < 0)
        return -errno;
    pid = fork();
    if (pid == 0)
        become_worker(args, ends[1]);
    if (pid < 0) {
        pid = -errno;
        close(ends[0]);
    } else {
        *socket = ends[0];
    }
    close(ends[1]);
    return pid;
}
