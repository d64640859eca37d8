/*
 * losses.h - the record of accepted data that a mount has discarded. Every discard is reported
 * here, with one of the causes below. Any thread may call, under any lock; nothing blocks.
 */
#ifndef KVFS_FS_BASE_LOSSES_H
#define KVFS_FS_BASE_LOSSES_H

#include <pthread.h>
#include <stdatomic.h>

#include "fs/base/state_table.h"

enum loss_cause {
    LOSS_LOCK_REVOKED,     /* the data would overwrite that of the lock's next holder */
    LOSS_UNLOCK_FAILED,    /* the same, after an unlock that has reported the error */
    LOSS_FILE_REPLACED,    /* another client has replaced or deleted the file */
    LOSS_OVERWRITE_FAILED, /* a write of an atomic overwrite, or a truncate(2), has failed */
    LOSS_UNSTORABLE,       /* its blocks have expired or are corrupt, or the nodes reject it */
    LOSS_EXIT,             /* kvfs had to exit */
    LOSS_CRASH,            /* of the previous worker */
};

/* Each reports the losses since it last did. A barrier omits those that were not deferred. */
enum loss_reader { READER_BARRIER, READER_SYNC, N_LOSS_READERS };

struct loss {
    struct span key;
    enum loss_cause cause;
    int err;
    const char *reason; /* for the log; may be NULL */
    uint64_t file;      /* the st_ino whose next fsync reports err; 0: a call has reported it */
    bool is_known;      /* it was logged and counted while the file still kept the data */
};

struct losses {
    _Atomic uint64_t n;    /* so far */
    pthread_mutex_t lock;  /* guards all below */
    struct buf unreported; /* oldest first */
    uint64_t n_reported[N_LOSS_READERS];
    struct state_table *state; /* NULL: they are not saved */
    struct state_slot saved;
};

void losses_init(struct losses *l);
void losses_fini(struct losses *l);
/* Logs the loss as not_stored, counts it, and keeps its error for losses_take(). */
void losses_record(struct losses *l, const struct loss *loss);
/* Returns the file's error if no call has reported it yet. Otherwise 0. */
int losses_peek(struct losses *l, uint64_t file);
/* The same, and forgets it. */
int losses_take(struct losses *l, uint64_t file);
/* True if no call has reported this error of some file yet. */
bool losses_include(struct losses *l, int err);
/* True if there was a loss since this reader's last call. */
bool losses_have_grown(struct losses *l, enum loss_reader reader);
/* Continues the previous worker's record, and saves each change from now on. -EBADMSG, -ENOMEM. */
int losses_restore(struct losses *l, struct state_table *state);

#endif
