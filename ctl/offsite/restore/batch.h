/*
 * batch.h - has `restic restore` download consecutive files of a backup into a local directory.
 *
 * restic leaves corrupt files behind, so a file counts as fetched only after a *round* of restic
 * without any error in data. It counts as damaged only after two rounds have found it so, or
 * after one has met damage, and the file is among the lost_files.
 */
#ifndef KVFS_CTL_OFFSITE_RESTORE_BATCH_H
#define KVFS_CTL_OFFSITE_RESTORE_BATCH_H

#include <pthread.h>

#include "ctl/offsite/restore/lost_files.h"

/* One for all batches. The pointers are borrowed. */
struct batch_source {
    const struct repository *repository;
    const char *backup_id;
    const char *directory; /* private, and with a name that no path in the backup has */
    struct lost_files *lost;
};

enum file_state {
    FILE_INCIDENTAL, /* not needed, but harmless to download */
    FILE_UNWANTED,   /* must not be downloaded */
    FILE_PENDING,
    FILE_SUSPECT, /* one round has found it damaged */
    FILE_FETCHED,
    FILE_DAMAGED,
    FILE_TOO_LARGE, /* for the directory */
};

/* A path of the backup. Its owner finishes the buffers. */
struct batch_file {
    struct buf path; /* absolute, and followed by a NUL that its length leaves out */
    enum file_state state;
    /* The bytes that it shares with the previous file of the backup, or a larger number. */
    size_t n_shared;
    bool is_out_of_order; /* its path is not in the order of the others */
    unsigned round;       /* that has fetched it, or in which it is */
    struct buf reason;    /* for which it is damaged */
};

/* The caller sets the first four members, and zeroes the others. Must stay in place. */
struct batch {
    const struct batch_source *source;
    unsigned number;       /* names its subdirectory */
    struct buf files;      /* borrowed pointers to struct batch_file, in order and without gaps */
    size_t n_shared_after; /* the n_shared of the file after the last */

    enum { BATCH_NEW, BATCH_RUNNING, BATCH_ENDED } state;
    pthread_t thread;
    int rc;
    struct err why;
};

static inline size_t batch_count(const struct batch *b)
{
    return b->files.len / sizeof(struct batch_file *);
}

static inline struct batch_file *batch_at(const struct batch *b, size_t i)
{
    return ((struct batch_file *const *)(const void *)b->files.data)[i];
}

/* If the batch is new, starts a thread, which has its files until batch_await(). 0 or -errno. */
int batch_start(struct batch *b);
/*
 * Blocks. 0: no file is pending or suspect. Or -errno with a text in err: restic has failed for
 * minutes, or stop_request() was called.
 */
int batch_await(struct batch *b, struct err *err);
/* The same, but ends a running download through stop_request(). */
void batch_cancel(struct batch *b);
/* Opens a fetched file. Returns its descriptor, or -errno. -ENOENT: the backup has no such file. */
int batch_open(const struct batch *b, const struct batch_file *f);
/* Deletes the local copies. The batch must not be running. */
void batch_fini(struct batch *b);

/* Appends restic's options that select the files in this round. Returns how many, or -ENOMEM. */
int batch_add_patterns(const struct batch *b, unsigned round, struct buf *out);

#endif
