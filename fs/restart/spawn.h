/* spawn.h - starts the process of a worker, for a supervisor that has only one thread. */
#ifndef KVFS_FS_RESTART_SPAWN_H
#define KVFS_FS_RESTART_SPAWN_H

#include <sys/types.h>

struct spawn_args { /* all borrowed */
    int program;    /* a descriptor, which outlasts the file's replacement */
    const char *const *argv;
    int state_fd, requests_fd;
};

/*
 * Returns the pid or -errno, and in *socket the channel, which the caller closes. If the program
 * cannot be executed, CHANNEL_FAILED says why.
 */
pid_t spawn_worker(const struct spawn_args *args, int *socket);

#endif
