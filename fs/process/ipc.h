/*
 * ipc.h - the socket between a supervisor and one of its workers.
 *
 * A supervisor is never upgraded, so later releases must keep all that is defined here. A worker
 * runs as `kvfs --worker`, with the descriptors below. Only threads that die at once may hold its
 * socket: the end of that tells the supervisor that the worker neither runs nor reads any more.
 */
#ifndef KVFS_FS_PROCESS_IPC_H
#define KVFS_FS_PROCESS_IPC_H

#include <stdbool.h>
#include <sys/types.h>

#include "fs/base/reload.h"

enum worker_fd {
    WORKER_FD_FUSE = 3, /* a placeholder, until the descriptor comes with IPC_SERVE */
    WORKER_FD_IPC,
    WORKER_FD_STATE,
    WORKER_FD_REQUESTS,
    WORKER_FD_END
};

enum worker_role { WORKER_FIRST, WORKER_RELOADED, WORKER_RESTARTED };

enum ipc_type {
    /* To the worker: */
    IPC_START,     /* role, restarts; text: the token file, if it is an option */
    IPC_SERVE,     /* device. No other worker uses the memory files any more. */
    IPC_HAND_OVER, /* its successor is ready */
    /* In both directions: */
    IPC_NO_RELOAD, /* text: why */
    /* To the supervisor: */
    IPC_READY, /* cluster_id, is_read_only */
    IPC_SERVING,
    IPC_FAILED, /* instead of READY or SERVING; text: why */
    IPC_WANTS_RELOAD,
    IPC_HANDED_OVER,
    IPC_STOPPED, /* the worker has shut down, after a signal or an unmount */
};

struct ipc_message {
    uint32_t type;
    uint16_t role, is_read_only;
    uint64_t device, cluster_id;
    struct restarts restarts;
    char text[4096];
};

/* Sends the message, with a descriptor unless that is -1. Any thread. A dead peer is no error. */
void ipc_send(int socket, const struct ipc_message *m, int fd);
void ipc_say(int socket, enum ipc_type type, const char *text);
/* Blocks. False: the peer has gone. A descriptor that comes along becomes WORKER_FD_FUSE. */
bool ipc_receive(int socket, struct ipc_message *out);
void ipc_stop_receiving(int socket); /* ends that wait, as if the peer had gone */

struct spawn_args { /* all borrowed */
    int program;    /* a descriptor, which outlasts the file's replacement */
    const char *const *argv;
    int state_fd, requests_fd;
};

/*
 * Returns the pid or -errno, and in *socket the IPC socket, which the caller closes. If the program
 * cannot be executed, IPC_FAILED says why. The caller must have only one thread.
 */
pid_t ipc_spawn_worker(const struct spawn_args *args, int *socket);

#endif
