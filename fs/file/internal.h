/* internal.h - the state of an open file; private to this folder. */
#ifndef KVFS_FS_FILE_INTERNAL_H
#define KVFS_FS_FILE_INTERNAL_H

#include "fs/core/core.h"
#include "fs/file/batch.h"
#include "fs/file/file.h"
#include "fs/file/writeback.h"

#define BATCHES_MAX 8u

/* Who may change the file's record.  HELD <-> IDLE -> DRAINING -> COMMITTING -> IDLE */
enum file_state {
    FILE_IDLE,
    FILE_HELD,       /* by file_hold() */
    FILE_DRAINING,   /* the oldest batch is sealed; its commit waits for stages under way */
    FILE_COMMITTING, /* the cluster has the request */
};

enum file_origin {
    ORIGIN_STORED,  /* opened, or committed since it was created */
    ORIGIN_CLAIMED, /* O_EXCL has stored an empty record, and nothing else was committed */
    ORIGIN_PENDING, /* created here without telling the cluster */
};

/* A version of the file. */
struct base {
    struct found found;
    struct snapshot *snapshot; /* referenced; NULL: empty, or not needed so far */
    bool has_forwards;         /* files have been renamed away from its key */
};

/* The latest failed commit. */
struct failure {
    int err; /* 0: a commit has succeeded since */
    struct err why;
    bool reported;      /* a flush has failed, and nothing was written since */
    unsigned n_flushes; /* failed commits that a flush had started */
};

struct file {
    struct file_entry entry;

    pthread_mutex_t lock;   /* guards all below, and the private part of the handles */
    pthread_cond_t changed; /* the state has changed, or a stage has ended */
    enum file_state state;
    enum file_origin origin;
    struct list handles;

    struct base base;
    struct found latest;  /* the newest version seen, which the base may have to stay behind */
    bool foreign_changes; /* the base has advanced since file_catch_up() */
    unsigned n_moves;     /* versions under different keys are not comparable */

    struct meta meta;         /* of the view, except for size and value identity */
    struct attr_change asked; /* of a fresh file; applies even if another mount created it first */
    bool unprivileged;        /* a dirty change clears set-user-ID */

    struct {
        uint64_t shown, stored;
    } ino_alias; /* see file_shown_ino_locked(); zeros: none */

    struct batch *batches[BATCHES_MAX]; /* oldest first */
    unsigned n_batches;
    uint64_t last_serial, committed_serial;
    struct list stages;
    struct commit *commit; /* while DRAINING or COMMITTING */
    struct failure failure;

    struct {                    /* writeback.c */
        size_t memory;          /* as charged to the mount */
        size_t queued_memory;   /* as charged to the queue; 0: not in it */
        uint64_t due_tick;      /* 0: not scheduled */
        uint64_t rest_tick;     /* no background commit before this */
        uint64_t whole_tick;    /* nor before this: the rest of an append may follow */
        struct list queue_link; /* under the queue's lock; the queue holds a reference */
    } wb;
};

_Static_assert(offsetof(struct file, entry) == 0, "the inode table converts between the two");

/* Functions named _locked need f->lock. Those marked "unlocks" may release it for a while. */

/* file.c */
struct users {
    unsigned n_writers;
    unsigned n_readers; /* handles that can read */
    unsigned n_plain;   /* handles that can only read */
};
struct users file_users_locked(const struct file *f);
struct file *file_ref(struct fs *fs, struct file *f);
bool file_in_use_locked(const struct file *f);
/* True if the view owes nothing to the cluster: the file is pending, or being overwritten. */
bool file_is_local_locked(const struct file *f);
uint64_t file_size_locked(const struct file *f);
struct meta file_meta_locked(const struct file *f);
/*
 * The number for stat; 0: that of the path. If another mount created the file first, it keeps the
 * number that it got here while it is open: SQLite stops writing to a file whose number changes.
 */
uint64_t file_shown_ino_locked(const struct file *f);
/* Frees n batches from index `first` on. The caller holds a reference to f. */
void file_drop_batches_locked(struct fs *fs, struct file *f, unsigned first, unsigned n);
/* Wait briefly for f->changed, and for FILE_IDLE. Both unlock. 0 or -EINTR. */
int file_wait_locked(struct caller *who, struct file *f);
int file_wait_idle_locked(struct caller *who, struct file *f);

/* base.c */
enum refresh_flags {
    REFRESH_VALUE = 1,    /* get a snapshot, even if no handle reads so far */
    REFRESH_OPEN = 2,     /* the caller's preceding lookup may answer */
    REFRESH_AGAIN = 4,    /* however long ago that was */
    REFRESH_ONE = 8,      /* one replica may answer, or the attribute cache */
    REFRESH_FORCE = 16,   /* take readers along to a new generation of the same file */
    REFRESH_CACHED = 32,  /* the value cache may answer */
    REFRESH_PREPARE = 64, /* a commit is certain to follow */
};
/* Reads the current version and advances to it. Unlocks. Errors as file_catch_up(). */
int base_refresh_locked(struct fs *fs, struct caller *who, struct file *f, unsigned flags);
/* The same for a handle, which stays with its file if another mount has renamed that. */
int base_follow_locked(struct fs *fs, struct caller *who, struct file *f, unsigned flags);
/* Replaces the base. The snapshot is borrowed, and may be NULL. */
void base_set_locked(struct fs *fs, struct file *f, const struct found *found,
                     struct snapshot *snapshot);
/* Follows appends for a read up to `end`, and records the reader's progress. Unlocks. */
void base_before_read_locked(struct fs *fs, struct caller *who, struct handle *h, uint64_t end);
bool base_is_loaded(const struct base *base);
/* Identifies the bytes of a version; 0: not known. */
uint64_t base_content_id(const struct found *found);

/* relocate.c */
uint64_t file_id_of(const struct meta *m); /* as record_file_id() */
/* Moves the inode to where a read has followed file `id`. -ESTALE: the file is not there. */
int relocate_locked(struct fs *fs, struct file *f, uint64_t id, const struct read_result *found);
/* Does that read, and relocates the file between commits. Unlocks. */
int relocate_idle_locked(struct fs *fs, struct caller *who, struct file *f);

/* write.c */
/* Puts a new batch on top, for which there must be room. NULL: out of memory. */
struct batch *file_push_batch_locked(struct file *f, enum batch_kind kind);
/* Truncates the view to zero. 0 or -ENOMEM. */
int file_empty_locked(struct fs *fs, const struct caller *who, struct file *f);

/* stage.c */
/* Prepares a stage of the batch's unstaged data, for stages_send_locked(). 0 or -ENOMEM. */
int stage_add_locked(struct fs *fs, struct file *f, struct batch *b);
/* Sends the prepared stages, and with `retry` the failed ones. Unlocks. */
void stages_send_locked(struct file *f, bool retry);
/* True if a stage of b (NULL: of any batch) is under way. */
bool stages_active_locked(const struct file *f, const struct batch *b);
/* Returns the error of a failed stage, or 0. */
int stages_error_locked(const struct file *f, struct err *why);
/* Call before b is freed. */
void stages_cancel_locked(struct file *f, const struct batch *b);

/* commit.c */
/*
 * Starts to commit the oldest batch of an idle file; it is dropped on success, and f->failure is
 * set otherwise. flush: a program waits for it. timeout_ms 0: the cluster's. Unlocks.
 */
void commit_start_locked(struct fs *fs, struct file *f, bool flush, uint32_t timeout_ms);
/* Continues a DRAINING file after a stage of its oldest batch has ended. Unlocks. */
void commit_resume_locked(struct file *f, int err, const struct err *why);
/* True if the batch must not change, because it is or may have been committed. */
bool commit_has_sealed_locked(const struct file *f, const struct batch *b);

/* guard.c */
/* Notes the caller's locks in the top batch, which it has just changed. */
void guard_batch_locked(const struct caller *who, struct file *f);
void guard_discard_locked(struct fs *fs, struct file *f, unsigned index, int why);

/* writeback.c */
/* Drops n batches from index `first` on, and logs the errno `why`. */
void writeback_discard_locked(struct fs *fs, struct file *f, unsigned first, unsigned n, int why);
/* Call after any change of the batches: updates the budget, the timer and the queue. */
void writeback_update_locked(struct fs *fs, struct file *f);
/* Starts a background commit now, if one is allowed. Unlocks. */
void writeback_start_locked(struct fs *fs, struct file *f);
/*
 * These bracket a write request. may_continue: it may be a piece of a longer append, which a
 * background commit must not split. The second unlocks.
 */
void writeback_begin_write_locked(struct file *f);
void writeback_end_write_locked(struct fs *fs, struct file *f, bool may_continue);
/* Call when a commit has ended, with f->failure up to date. */
void writeback_ended_locked(struct fs *fs, struct file *f, bool flush, uint64_t took_us);
/* Queues or discards what the last writer could not store because of err. */
void writeback_abandon_locked(struct fs *fs, struct file *f, int err);
bool writeback_is_over_budget(const struct writeback *wb);
bool writeback_is_in_place(const struct writeback *wb);
int file_flush_locked(struct fs *fs, struct caller *who, struct file *f); /* unlocks */

#endif
