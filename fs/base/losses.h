/*
 * losses.h - the record of accepted data that a mount has discarded. Every discard is reported
 * here, with one of the causes below. Any thread may call, under any lock; nothing blocks.
 */
#ifndef KVFS_FS_BASE_LOSSES_H
#define KVFS_FS_BASE_LOSSES_H

#include <pthread.h>
#include <stdatomic.h>

#include "common/base/buf.h"

enum loss_cause {
    LOSS_LOCK_REVOKED,     /* the data would overwrite that of the lock's next holder */
    LOSS_UNLOCK_FAILED,    /* the same, after an unlock that has reported the error */
    LOSS_FILE_REPLACED,    /* another client has replaced or deleted the file */
    LOSS_OVERWRITE_FAILED, /* a failed atomic overwrite leaves the old contents */
    LOSS_UNSTORABLE,       /* its blocks have expired or are corrupt, or the nodes reject it */
    LOSS_QUEUE_FULL,
    LOSS_EXIT, /* kvfs had to exit */
};

struct loss {
    struct span key;
    enum loss_cause cause;
    int err;
    const char *reason; /* for the log; may be NULL */
    uint64_t file;      /* the st_ino whose next fsync reports err; 0: a call has reported it */
};

struct losses {
    _Atomic uint64_t n; /* so far */
    pthread_mutex_t lock;
    struct buf unreported; /* under the lock; oldest first */
};

void losses_init(struct losses *l);
void losses_fini(struct losses *l);
/* Logs the loss as not_stored, counts it, and keeps its error for losses_take(). */
void losses_record(struct losses *l, const struct loss *loss);
/* Returns the file's error if no call has reported it yet, and forgets it. Otherwise 0. */
int losses_take(struct losses *l, uint64_t file);

#endif
