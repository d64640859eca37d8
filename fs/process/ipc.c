/* ipc.c - sends fixed-size messages over a SOCK_SEQPACKET socket, and starts workers. */
#include "fs/process/ipc.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

union attachment {
    struct cmsghdr head;
    char bytes[CMSG_SPACE(sizeof(int))];
};

void ipc_send(int socket, const struct ipc_message *m, int fd)
{
    struct ipc_message copy = *m;
    struct iovec part = {&copy, sizeof(copy)};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};
    union attachment attached = {.bytes = {0}};

    if (fd >= 0) {
        attached.head.cmsg_len = CMSG_LEN(sizeof(fd));
        attached.head.cmsg_level = SOL_SOCKET;
        attached.head.cmsg_type = SCM_RIGHTS;
        memcpy(CMSG_DATA(&attached.head), &fd, sizeof(fd));
        message.msg_control = &attached;
        message.msg_controllen = sizeof(attached);
    }
    (void)TEMP_FAILURE_RETRY(sendmsg(socket, &message, MSG_NOSIGNAL));
}

void ipc_say(int socket, enum ipc_type type, const char *text)
{
    struct ipc_message m = {.type = type};

    (void)snprintf(m.text, sizeof(m.text), "%s", text);
    ipc_send(socket, &m, -1);
}

bool ipc_receive(int socket, struct ipc_message *out)
{
    struct iovec part = {out, sizeof(*out)};
    union attachment attached = {.bytes = {0}};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = &attached,
                             .msg_controllen = sizeof(attached)};
    ssize_t len;

    /*
     * A peer that exits with unread messages causes ECONNRESET, but its own messages still follow.
     */
    do
        len = recvmsg(socket, &message, MSG_CMSG_CLOEXEC);
    while (len < 0 && (errno == EINTR || errno == ECONNRESET));
    if (len != sizeof(*out))
        return false;
    out->text[sizeof(out->text) - 1] = '\0';
    if (attached.head.cmsg_type == SCM_RIGHTS) {
        int fd;

        memcpy(&fd, CMSG_DATA(&attached.head), sizeof(fd));
        (void)dup3(fd, WORKER_FD_FUSE, O_CLOEXEC);
        close(fd);
    }
    return true;
}

void ipc_stop_receiving(int socket)
{
    (void)shutdown(socket, SHUT_RD);
}

/* --- starting a worker --- */

#define FD_PROGRAM WORKER_FD_END

/* Moves each fds[i] to descriptor i, and closes all others but stdin, stdout and stderr. */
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

[[noreturn]] static void become_worker(const struct spawn_args *args, int socket)
{
    int fds[] = {[WORKER_FD_FUSE] = args->program,
                 [WORKER_FD_IPC] = socket,
                 [WORKER_FD_STATE] = args->state_fd,
                 [WORKER_FD_REQUESTS] = args->requests_fd,
                 [FD_PROGRAM] = args->program};
    union {
        const char *const *given;
        char *const *for_exec;
    } argv = {args->argv};

    if (chdir("/") == 0 && arrange(fds)) {
        (void)fexecve(FD_PROGRAM, argv.for_exec, environ);
        ipc_say(WORKER_FD_IPC, IPC_FAILED, strerror(errno));
    }
    _exit(EXIT_FAILURE);
}

pid_t ipc_spawn_worker(const struct spawn_args *args, int *socket)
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
