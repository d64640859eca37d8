/*
 * file.h - an open file: one per inode, shared by all its handles, so that they all see the same
 * view of it.
 *
 * The view has two parts. The *base* is the value of `version` in the cluster. It is either loaded
 * whole (small files, and any file that is written to; a large one then lies in a temporary file)
 * or read through a window of chunks pinned to that version (large files that are only read). The
 * *tail* is what O_APPEND handles have written since the last store. It belongs behind the base,
 * wherever that ends in the cluster by the time of the store.
 *
 * A file is dirty in one of three ways. `whole`: the base was changed here and will replace the
 * stored value. Otherwise, a non-empty tail will be appended. Otherwise, `pending`: the file was
 * created here and never stored. When the base has changed and there are appends as well, this view
 * wins and is stored whole.
 *
 * Another mount may delete or replace the file meanwhile. Appended data, and a file truncated to
 * zero here, do not depend on the old contents: they are stored under the name whatever it stands
 * for now, as if they had been written a little later. Any other change was made to a file that no
 * longer exists. It is not stored, and the caller that stores gets ESTALE.
 *
 * Generations: every local change increments gen. A store compares it with the gen of its snapshot,
 * so that changes made after the snapshot stay dirty. Taking away the file's name increments it
 * too, so that what an open has read under that name does not become the view.
 *
 * Storing, loading the whole base, renaming and unlinking are *exclusive*: the busy flag admits one
 * at a time per file, and the lock stays free. Reads, getattr and writes to loaded contents do not
 * wait for it, except for writes to bytes that are being stored out of a temporary file. So the
 * exclusive thread may find the view changed when it takes the lock again: written to, truncated to
 * zero, reopened, or discarded (n_voided). All it can rely on is gen, and that nobody else stores.
 *
 * `version` is none while no version in the cluster is known to match this view: the file is
 * pending, or another client has replaced at once what was created or appended here.
 */
#ifndef KVFS_FS_FILE_FILE_H
#define KVFS_FS_FILE_FILE_H

#include <pthread.h>

#include "common/base/list.h"
#include "fs/base/attr.h"
#include "fs/base/caller.h"
#include "fs/base/content.h"
#include "fs/cache/inode.h"

struct fs;

#define WINDOW_CHUNKS 4u
#define UNSURE_MAX 8u

/* A chunk of the base, pinned to `version`. */
struct chunk {
    uint64_t index;
    uint64_t used; /* when last used, by f->clock; 0: empty */
    bool coming;   /* being fetched */
    struct value v;
};

/* The value that an append found, and what was to go behind it. */
struct appended {
    struct value before, added;
    size_t tail; /* how much of the tail the value includes then */
};

/*
 * Appends of unknown outcome: they may be in the value already, or may still get there. Each is
 * recognized by its operation id while the record's list of recent ids reaches back that far, and
 * by its bytes after that.
 */
struct unsure {
    unsigned n;
    struct {
        uint64_t id;
        uint64_t seq;    /* of the record that it was to replace */
        size_t tail;     /* how much of the tail it stores */
    } tries[UNSURE_MAX]; /* the most recent ones */
    struct appended last;
};

struct file {
    struct file_entry entry; /* must come first */

    pthread_mutex_t lock;   /* guards all below */
    pthread_cond_t changed; /* busy was cleared, or a chunk has arrived */
    unsigned n_open;        /* open handles */
    unsigned n_writers;     /* those of them that can write */
    bool known;             /* the view was initialized; always so while a handle is open */
    bool busy;              /* somebody is doing exclusive work */
    bool leaving;           /* the key moves with its directory, see file_leave() */

    struct ballot version; /* of the base; none: not stored yet, or to be looked up again */
    /* record_value_id() of the version value_of, by which the value is recognised under others */
    uint64_t value_id;
    struct ballot value_of;
    struct ballot unlike; /* the newest version found not to continue this one (file_grow.c) */
    bool lone;            /* one replica's word (struct found): no change may rest on it */
    uint64_t base_size;   /* while not loaded */
    bool loaded;
    struct content base; /* while loaded */
    struct content tail;
    struct chunk window[WINDOW_CHUNKS]; /* while not loaded */
    uint64_t clock; /* 0: nothing of this version was read yet, so a newer one may take its place */
    struct meta meta; /* with the size of `version`; for that of the view, see file_size_locked() */

    bool whole, pending;
    bool edits; /* with whole: the base changes stored contents, so it must not recreate the file */
    bool emptied; /* only created or truncated to zero since the last store; nothing written yet */
    bool fresh;   /* created here and not stored since: its attributes go with the first store */
    struct attr_change asked; /* changes to a fresh file, in case another mount created it */
    bool unprivileged;        /* changed by somebody other than root since the last store */
    uint64_t gen;
    uint64_t emptied_gen; /* when the view was last truncated to zero */
    uint64_t failed_gen;  /* generation of the last failed store; 0: none failed */
    int failed_err;
    unsigned n_failed; /* number of failed stores */
    unsigned n_voided; /* dirty views discarded; a store under way may belong to one of them */
    struct unsure unsure;
};

_Static_assert(offsetof(struct file, entry) == 0, "the inode table converts between the two");

/* The open(2) flags that matter to the core. */
struct open_mode {
    bool read, write, append, truncate, sync;
    bool again; /* the last try was refused, and the kernel has just looked the name up */
};

/* Returns the open file of an inode, creating it if need be. The caller holds a reference to `in`,
 * and passes the one in *out to file_put(). 0 or -ENOMEM. */
int file_get(struct fs *fs, struct inode *in, struct file **out);
void file_put(struct fs *fs, struct file *f);

/* Counts a new handle and brings the view up to date with the cluster. A dirty view is left alone:
 * it is what counts. */
int file_open(struct fs *fs, struct caller *who, struct file *f, const struct open_mode *mode);
/* Opens a file that was just created here: stored already (fresh->made), or still to be stored. If
 * the file is dirty already, its view stays (but for mode->truncate). */
void file_open_new(struct fs *fs, const struct caller *who, struct file *f,
                   const struct found *fresh, const struct open_mode *mode);
/* Closes a handle; writer: it was open for writing. The last writer's close stores changes that no
 * flush has tried to store yet, and discards those that could not be stored. */
int file_close(struct fs *fs, struct caller *who, struct file *f, bool writer);

/* *out: a window into the view, owned by the caller; shorter than asked for at the end. */
int file_read(struct fs *fs, struct caller *who, struct file *f, uint64_t off, size_t len,
              struct value *out);
/* append: write at the end of the file, wherever that is at the time of the store. */
int file_write(struct fs *fs, struct caller *who, struct file *f, uint64_t off, struct span data,
               bool append);
/* These three return 0, -EFBIG, or the reason why the view cannot be changed. */
int file_truncate(struct fs *fs, struct caller *who, struct file *f, uint64_t size);
/* Makes the file at least `size` bytes long; never shortens it. */
int file_extend(struct fs *fs, struct caller *who, struct file *f, uint64_t size);
/* Zeros a range within the file; the size stays the same. */
int file_punch(struct fs *fs, struct caller *who, struct file *f, uint64_t off, uint64_t len);
/* lseek(2) with SEEK_DATA or SEEK_HOLE: 0 or -ENXIO. A base that is not loaded counts as data. */
int file_seek(struct file *f, uint64_t off, bool hole, uint64_t *out);
/*
 * Follows a file that another mount appends to: if there is a newer version that only continues
 * this one, the view moves on to it. Called before a read up to `wanted`, and before the size is
 * reported. (file_grow.c)
 */
void file_grow(struct fs *fs, struct caller *who, struct file *f, uint64_t wanted);
/* Stores the file if it is dirty. After 0 a quorum has it. (file_store.c) */
int file_store(struct fs *fs, struct caller *who, struct file *f);
/* True if the file is dirty only because it was created or truncated to zero, and only one handle
 * can write to it. Only the last close of that handle needs to store it. */
bool file_only_emptied(struct file *f);
/* True if the file is pending, and no writer will store it: open(O_CREAT | O_RDONLY) made it. */
bool file_left_to_readers(struct file *f);

/* True if the file is dirty or pending. *out then has the attributes that count, whatever the
 * cluster says. */
bool file_dirty_meta(struct file *f, struct meta *out);
bool file_pending(struct file *f);
/* The error of the last attempt to store what is dirty now; 0 if there was none. */
int file_last_error(struct file *f);
/* False while nothing is known yet, because the file is still being opened. */
bool file_known_meta(struct file *f, struct meta *out);
void file_meta(struct file *f, struct meta *out);
/* True if the file was created here and its attributes are not stored yet: they go with the first
 * store. */
bool file_is_fresh(struct file *f);
/*
 * Changes the attributes of a fresh file. *done is false if the cluster has them already: then
 * change them there, and call file_set_meta(). Waits for a store under way, which would lose the
 * change. 0 or -EINTR.
 */
int file_change_fresh(struct caller *who, struct file *f, const struct attr_change *ch, bool *done);
/* Takes over an attribute change that was made in the cluster: it turned version prev into next,
 * with attributes m. A dirty view keeps the time of its last write, unless ch set the mtime. */
void file_set_meta(struct fs *fs, struct file *f, const struct attr_change *ch,
                   const struct meta *m, struct ballot prev, struct ballot next);

/* Begins exclusive work, such as renaming or unlinking. Waits for its turn: 0 or -EINTR. */
int file_hold(struct caller *who, struct file *f);
void file_unhold(struct file *f);
/* Call before the key of a held file moves with its directory. From now on opens wait for
 * file_unhold(), and find what the name stands for by then. Returns true if the file is open
 * already. */
bool file_leave(struct file *f);
/*
 * Makes the view of a held file independent of the stored value, before that is unlinked or
 * replaced. If the view's version is gone already, it cannot be loaded any more, and whoever reads
 * on in it gets ESTALE.
 */
int file_load_held(struct fs *fs, struct caller *who, struct file *f);
/* The value of version `from` was copied to another key, where its version is `to`. Either may be
 * none: not known. */
void file_moved(struct fs *fs, struct file *f, struct ballot from, struct ballot to);

/*
 * Makes what the cluster answered the new view, unless the file has changed here since generation
 * gen, or a newer version is known. have_value: *v holds the value, or the first chunk of a large
 * one.
 */
void file_install(struct fs *fs, struct file *f, uint64_t gen, const struct found *found,
                  struct value *v, bool have_value);

/* --- between file.c and the other file_*.c; f->lock is held --- */
uint64_t file_size_locked(const struct file *f);
bool file_is_dirty_locked(const struct file *f);
void file_drop_window_locked(struct file *f);
/* Returns the read_args.pin_value of the view's version; 0: not known. */
uint64_t file_value_id_locked(const struct file *f);
/* Waits until no exclusive work is under way. 0 or -EINTR. */
int file_wait_idle_locked(struct caller *who, struct file *f);
/* Waits briefly for a change of f: briefly, so that callers notice when they are to stop. */
void file_wait_step_locked(struct file *f);
/* Makes *v, a value of `size` bytes or its beginning, the new base; empties *v. */
void file_set_base_locked(struct fs *fs, struct file *f, struct ballot version, uint64_t size,
                          struct value *v);
void appended_fini(struct appended *a);
void unsure_fini(struct unsure *u);
/* Truncates the view to zero. */
void file_empty_locked(struct fs *fs, const struct caller *who, struct file *f);
/* Fetches the whole base unless it is loaded already. Releases the lock while it waits. 0: it is
 * loaded. */
int file_load_locked(struct fs *fs, struct caller *who, struct file *f);

#endif
