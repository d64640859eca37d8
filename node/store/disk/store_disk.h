/* store_disk.h - internals of the store on disk, shared by the files of this folder. */
#ifndef KVFS_NODE_STORE_DISK_STORE_DISK_H
#define KVFS_NODE_STORE_DISK_STORE_DISK_H

#include <pthread.h>
#include <stdatomic.h>

#include "common/base/list.h"
#include "node/store/disk/block_queue.h"
#include "node/store/disk/compactor.h"
#include "node/store/disk/flusher.h"
#include "node/store/disk/high_water.h"
#include "node/store/disk/plain_packs.h"
#include "node/store/disk/reserve.h"
#include "node/store/disk/rocks.h"
#include "node/store/disk/rows/where.h"
#include "node/store/disk/sweeper.h"
#include "node/store/disk/value_file.h"
#include "node/store/disk/wal/wal_check.h"
#include "node/store/store.h"

/* If a value is replaced this often while it is being read, something else is wrong. */
#define GET_TRIES 100

struct disk {
    struct store base;
    enum store_fsync mode;
    char *dir;
    int lock_fd;
    int db_fd; /* of the directory DIR/db, to recognise it */
    struct rocks *rocks;
    struct high_water *high_water;
    struct value_dir *values;
    struct reserve *reserve;
    struct flusher *flusher;
    struct compactor *compactor;
    struct heirs *heirs;
    struct sweeper *sweeper;
    /* A write or sync failed, in the database or in a value file: all later ones fail as well. */
    atomic_bool broken;
    atomic_bool has_waste; /* deleted inline values still take space on the disk */
    bool trusted;          /* the boot mark is what this mode needs */
    bool rewriting;        /* compaction is allowed; tending thread only, like the next */
    bool rest_told;        /* the log says that it is not */
    atomic_int probed;     /* result of the last probe */
    atomic_bool worked;    /* a probe has succeeded since the store was opened */
    atomic_uint n_refused; /* tends in a row that found that reopening would help */
    struct err doubt;      /* why it was in doubt when it was opened, or empty */
    pthread_mutex_t denied_lock;
    struct err denied; /* denied_lock; names a file that this process may not use, or is empty */

    bool spins_down;                /* a probe writes nothing while nothing else is written */
    _Atomic uint64_t n_writes;      /* to the database, failed ones included */
    _Atomic uint64_t probed_writes; /* those that the last successful probe has covered */

    struct block_queue *queue;
    bool has_block_format;           /* it is known to be stored; for the writer of the queue */
    pthread_rwlock_t pack_readers;   /* shared from the lookup of a block to the end of its read */
    _Atomic uint64_t inline_garbage; /* bytes of inline blocks dropped since the last compaction */
    _Atomic uint64_t inline_put_us;  /* when the last inline block was written */
    unsigned next_slice;             /* where that compaction goes on; 0: none is under way */

    _Atomic uint64_t n_saved;  /* the state "saved"; changed by the writer of the queue */
    struct plain_packs plain_packs;
    struct {
        pthread_mutex_t lock; /* for these two, unless the writer of the queue reads them */
        struct pledge_totals totals; /* the state "pledges" */
        struct pledge_counts counts;
    } pledges;
    struct {
        /* The state "whole-packs"; changed by the writer of the queue. */
        enum { WHOLE_PACKS_NONE, WHOLE_PACKS_NEW, WHOLE_PACKS_ALL } extent;
        struct row_key after; /* the last old pack that was added; empty: none */
    } whole_packs;
};

static inline struct disk *disk_of(struct store *s)
{
    return container_of(s, struct disk, base);
}

extern const struct store_ops disk_ops;

/* Adds a put's record, and its value if that is given. 0, or -ENOMEM and nothing is added. */
int disk_add_rows(struct rocks_batch *batch, const struct store_put *p, struct where where);
int disk_state_get(struct store *base, const char *name, struct buf *out);
int disk_state_put(struct store *base, const char *name, struct span value);
int disk_file_begin(struct store *base, uint64_t size, struct store_file **out);
/* As rocks_write(), with the sync that the fsync mode asks for. */
int disk_write(struct disk *s, struct rocks_batch *batch);
/*
 * Notes that no record names the file, but that the log may: -ENOSPC may mean that only the sync
 * failed, and after a crash the record would count. Else nobody knows, until the next start.
 */
void disk_doubt_file(struct disk *s, struct store_file *file, int err);
/* -EBADMSG if the closed db holds less than `reached`. Otherwise reports on what lies beyond. */
int disk_check_logs(const char *db, struct rocks_position reached, struct wal_report *out,
                    struct err *err);
/* Allocates a store of which no part is open yet. 0 or -ENOMEM. */
int disk_new(const char *dir, enum store_fsync mode, struct disk **out);
void disk_close(struct store *base);
/* Returns DIR/name, which the caller frees, or NULL without memory. */
char *disk_path(const struct disk *s, const char *name);
/* Allows compaction while there is room for it. Called when the store is opened, then by tend(). */
void disk_tend_room(struct disk *s);

/* --- the task that gives inherited values rows of their own (heirs.c) --- */

/* Borrows the store, which is open, until heirs_stop(). 0 or -errno. */
int heirs_start(struct disk *s, struct heirs **out);
void heirs_cancel(struct heirs *h); /* lets no further step begin */
void heirs_stop(struct heirs *h);   /* waits for the step under way; accepts NULL */

/* Notes that this entry has inherited a value. No I/O. Any thread. */
void heirs_note(struct heirs *h, struct span key, struct span record);

/* Whoever changes an heir holds this from reading its place on. It may wait for the disk. */
void heirs_lock(struct heirs *h);
void heirs_unlock(struct heirs *h);

#endif
