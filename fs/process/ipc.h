/*
 * ipc.h - the socket between a supervisor and one of its workers.
 *
 * A supervisor is never upgraded, so later releases must keep these numbers and layouts. A worker
 * runs as `kvfs --worker`, with the descriptors below.
 *
 * When the socket closes, the supervisor concludes that the worker no longer runs or reads
 * requests. So a thread that can linger in the kernel after a kill must not hold the socket.
 */
#ifndef KVFS_FS_PROCESS_IPC_H
#define KVFS_FS_PROCESS_IPC_H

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
    /* To the worker. Each comment begins with the fields that the message uses, if any. */
    IPC_START,     /* role, restarts, cluster_id; text: the option token_file, if any */
    IPC_SERVE,     /* device. No other worker uses the memory files any more. */
    IPC_HAND_OVER, /* the next worker is ready */
    /* In both directions: */
    IPC_NO_RELOAD, /* text: the reason */
    /* To the supervisor: */
    IPC_READY, /* cluster_id, is_read_only */
    IPC_SERVING,
    IPC_FAILED, /* text: the reason. Sent instead of IPC_READY or IPC_SERVING. */
    IPC_WANTS_RELOAD,
    IPC_HANDED_OVER,
    IPC_STOPPED, /* the worker has shut down, after a signal or an unmount */
    IPC_BOUND,   /* cluster_id, which all later workers must use */
};

struct ipc_message {
    uint32_t type;
    uint16_t role, is_read_only;
    uint64_t device, cluster_id;
    struct restarts restarts;
    char text[4096];
};

/* Sends the message, and passes fd along unless it is -1. Any thread. A dead peer is no error. */
void ipc_send(int socket, const struct ipc_message *m, int fd);
void ipc_say(int socket, enum ipc_type type, const char *text);
/* Waits for a message. False: the peer has gone. A passed descriptor becomes WORKER_FD_FUSE. */
bool ipc_receive(int socket, struct ipc_message *out);
void ipc_stop_receiving(int socket); /* makes ipc_receive() return false */

struct spawn_args { /* all borrowed */
    int program;    /* the executable's descriptor, which stays valid if the file is replaced */
    const char *const *argv;
    int state_fd, requests_fd;
};

/*
 * Starts a worker, and returns its pid or -errno. The caller closes *socket. If the program cannot
 * be executed, IPC_FAILED says why. The calling process must have only one thread.
 */
pid_t ipc_spawn_worker(const struct spawn_args *args, int *socket);

#endif
