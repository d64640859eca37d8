/*
 * dump.h - streams one file of a backup through a pipe, and needs no local space. restic verifies
 * each piece before it passes it on, and stops at damage. After a lost connection it starts again,
 * and the bytes that have passed already are dropped.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_DUMP_H
#define KVFS_CTL_OFFSITE_RESTORE_DUMP_H

#include <pthread.h>

#include "ctl/offsite/repository.h"

/* The caller sets the first three members, which are borrowed, and zeroes the others. */
struct dump {
    const struct repository *repository;
    const char *backup_id, *path;
    int fd; /* to read the file from */

    int write_fd;
    pthread_t thread;
    uint64_t n_passed, n_received; /* in all, and in this attempt */
    struct err damage;             /* a line of this attempt that reports some */
    int rc;
    struct err why;
};

/* Starts a thread, so *d must stay in place. 0 or -errno. */
int dump_start(struct dump *d);
/*
 * Closes d->fd, and blocks until restic has ended. 0: it has met no error up to where the caller
 * has read. Or -errno with a text in err; -EBADMSG: the file is damaged.
 */
int dump_finish(struct dump *d, struct err *err);

#endif
