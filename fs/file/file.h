/*
 * file.h - an open file: one per inode, shared by its handles.
 *
 * What the handles see, the *view*, is a stack of dirty batches over an immutable base:
 *
 *     batch      takes new writes                                   write.c, stage.c
 *     batch      being committed, as a patch to the current value   commit.c, writeback.c
 *     base       a snapshot of one version in the cluster           base.c, read.c
 *
 * The invalidation rule: the base advances to any newer version of its generation, and cached data
 * is dropped when the base's bytes change. Another generation would mix two files under a reader,
 * so it gets a new inode instead; base.c has the cases in which no reader needs that.
 *
 * Any thread may call. Functions that take a caller may block, and then also fail with -EINTR or an
 * error of the cluster. The others never block.
 */
#ifndef KVFS_FS_FILE_FILE_H
#define KVFS_FS_FILE_FILE_H

#include "fs/cache/follow.h"
#include "fs/file/read_cache.h"

#define FILE_WRITE_MAX (1u << 20) /* the kernel splits a longer write into several requests */

struct file;
struct fs;

struct open_mode {
    bool read, write, append, truncate, sync;
    bool again; /* the last try was refused, and the kernel has just looked the name up */
};

enum page_use {
    PAGES_DROP,   /* the kernel drops its cached pages before it uses the handle */
    PAGES_KEEP,   /* they are known to match the view */
    PAGES_BYPASS, /* direct I/O: the kernel's idea of the file size cannot be trusted */
};

/* An open file description. Whoever opens it sets `file` and `mode`. */
struct handle {
    struct file *file; /* referenced */
    struct open_mode mode;
    enum page_use page_use;
    struct list link;            /* in fs->open_files */
    atomic_bool append_now;      /* O_APPEND as of the latest write */
    atomic_bool flushed;         /* one of its descriptors has been closed */
    pid_t opener;                /* a thread */
    _Atomic uint64_t lock_id;    /* of the file; 0: not known */
    _Atomic uint64_t lock_epoch; /* as of the last revalidation for a lock */
    atomic_bool lost_data;       /* discarded with its lock; the next flush reports that */

    /* Private to this folder: */
    struct list file_link;
    struct follow_pages pages; /* what the kernel's pages are once it has dropped the old ones */
    struct readahead readahead;
    struct tailing { /* evidence that a reader waits at the end of the file, see base.c */
        pid_t pid;
        unsigned n_end_reads, n_polls;
        bool end_moved; /* since the last read */
        uint64_t polled_us;
    } tailing;
};

/* --- lifetime and attributes (file.c) --- */

/* Returns the file of an inode with a reference, creating it if need be. 0 or -ENOMEM. */
int file_get(struct fs *fs, struct inode *in, struct file **out);
void file_put(struct fs *fs, struct file *f); /* accepts NULL */
struct inode *file_inode(const struct file *f);

struct file_status {
    bool in_use; /* open or dirty; otherwise nothing else here is meaningful */
    bool dirty;
    bool blank;   /* dirty only because it was created or truncated to zero */
    bool pending; /* created here, and unknown to the cluster */
    bool fresh;   /* created here, and its attributes go with the next commit */
    bool queued;  /* its last close failed, and it is being retried */
    unsigned n_writers;
    int last_err;       /* of the latest commit of what is dirty */
    struct meta meta;   /* of the view */
    uint64_t shown_ino; /* replaces meta.ino in stat */
};
struct file_status file_status(struct file *f); /* NULL is not in use */

/* Changes the attributes of a fresh file. If !*done, store them and call file_set_meta(). */
int file_change_fresh(struct caller *who, struct file *f, const struct attr_change *ch, bool *done);
/* Records that `ch` turned version prev into next, with attributes m. Versions may be none. */
void file_set_meta(struct file *f, const struct attr_change *ch, const struct meta *m,
                   struct ballot prev, struct ballot next);

/* Excludes commits, opens and other holders while the file's record is changed or moved. */
int file_hold(struct caller *who, struct file *f);
void file_unhold(struct file *f);

/* --- opening and closing (open.c) --- */

/* Revalidates the view and adds the handle. -ESTALE: the kernel must look the name up again. */
int file_open(struct fs *fs, struct caller *who, struct handle *h);
/* Adds the handle that creates the file; created->made: it is stored already. 0 or -ENOMEM. */
int file_create(struct fs *fs, const struct caller *who, struct handle *h,
                const struct found *created);
/* Call when a request arrives through h: the kernel has then acted on h->page_use. */
void file_confirm_pages(struct fs *fs, struct handle *h);
/* Removes the handle. The last writer flushes, and queues or discards what is not stored. */
int file_close(struct fs *fs, struct caller *who, struct handle *h);

/* --- other clients' changes (base.c) --- */

/*
 * Catches up with what was found under the file's key. -ESTALE: that needs an inode of its own.
 * -EAGAIN: it is from a listing, which cannot decide.
 */
int file_reconcile(struct fs *fs, struct caller *who, struct file *f, const struct found *found);
/*
 * Call when a program looks for the end of the file: by a read through h, or with h NULL by stat.
 * Catches up with the changes that the mount has heard of, if the cluster answers.
 */
void file_poll(struct fs *fs, struct caller *who, struct file *f, struct handle *h);
/* Keeps a held file readable after its key is deleted or replaced. */
int file_retain(struct fs *fs, struct caller *who, struct file *f);

/* The outcome of copying a value to another key. */
struct file_move {
    uint64_t from_value_id;
    struct found to;           /* version none: not known */
    struct snapshot *snapshot; /* of `to`; may be NULL */
};
/* Tells a held file that its key was the source or the target of a move. */
void file_moved(struct fs *fs, struct file *f, const struct file_move *move);

/* --- reading (read.c) --- */

/* The caller owns *out, which is short only at the end. -ESTALE: the version has expired. */
int file_read(struct fs *fs, struct caller *who, struct handle *h, uint64_t off, size_t len,
              struct value *out);
/* Finds the source of a prefix of the range; the caller unrefs it. Length 0: the end of file. */
int file_map(struct fs *fs, struct caller *who, struct file *f, uint64_t off, uint64_t len,
             struct extent *out);
/* lseek(2) with SEEK_DATA or SEEK_HOLE. -ENXIO: there is none. */
int file_seek(struct fs *fs, struct caller *who, struct file *f, uint64_t off, bool hole,
              uint64_t *out);

/* --- changing (write.c); -EFBIG beyond max_value_size --- */

/* append: ignore `off`, and write at the end of the file as of the commit. */
int file_write(struct fs *fs, struct caller *who, struct file *f, uint64_t off, struct span data,
               bool append);
/* Writes zeros, or part of a retained snapshot, without copying. */
int file_splice(struct fs *fs, struct caller *who, struct file *f, struct extent e);
/* withhold: unless the file is dirty already, commit this only by a flush, and never queue it. */
int file_truncate(struct fs *fs, struct caller *who, struct file *f, uint64_t size, bool withhold);
/* Makes the file at least `size` bytes long. */
int file_extend(struct fs *fs, struct caller *who, struct file *f, uint64_t size);

/* --- storing (writeback.c) --- */

/*
 * Commits what is dirty now; after a failure it stays dirty. -ESTALE: another client has deleted or
 * replaced the file that was patched. (Appends and overwrites go to whatever has the name.)
 */
int file_flush(struct fs *fs, struct caller *who, struct file *f);
/* Waits for a commit under way, then drops all dirty data and logs the errno `why`. */
int file_discard(struct fs *fs, struct caller *who, struct file *f, int why);

/* --- locks (guard.c) --- */

/* True if another client is known to have changed the file since file_catch_up(). */
bool file_is_behind(struct fs *fs, struct file *f);
/*
 * Advances the base to the current version; with `force` even past a truncating overwrite. Dirty
 * data stays on top of it. -ESTALE, -ENOENT: the file was replaced or deleted. Always sets
 * *stale_pages: the caller must invalidate the kernel's.
 */
int file_catch_up(struct fs *fs, struct caller *who, struct file *f, bool force, bool *stale_pages);
/* True if the process has written dirty data under a lock. */
bool file_is_written_by(struct file *f, pid_t process, bool descendants);
/* Like file_flush(), but a failure discards what was written under locks. Blocks. */
int file_flush_guarded(struct fs *fs, struct file *f);

#endif
