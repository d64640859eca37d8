/*
 * program_names.h - which process a calling thread belongs to, and what that is called now. It only
 * labels the trash, and decides nothing. Any thread that shares the process's descriptors.
 */
#ifndef KVFS_FS_BASE_PROGRAM_NAMES_H
#define KVFS_FS_BASE_PROGRAM_NAMES_H

#include <pthread.h>
#include <sys/types.h>

#include "common/proto/removal.h"

/* The fields are private. */
struct program_names {
    pthread_mutex_t lock;
    struct program_name {
        pid_t thread, process; /* 0: the slot is free */
        int fd;                /* of the process's name, which follows an exec; -1: unknown */
        uint64_t until_us;
    } slots[4];
};

void program_names_init(struct program_names *n);
void program_names_fini(struct program_names *n);
/* Sets out's pid and program. If /proc does not tell, they are the thread's id and no name. */
void program_names_find(struct program_names *n, pid_t thread, struct remover *out);

#endif
