/*
 * value_file.h - values too large for the database: one file each, DIR/XX/ID. No id is used twice.
 *
 * A file has its final name from the start, but it counts only while the database names its id.
 * Before that, and once the database has forgotten it, it is an orphan; the sweep (sweeper.h)
 * removes those that a crash left. So no rename is needed, only the right order: file and directory
 * are synced before the database names the id, and the file is removed after the database has
 * durably forgotten it.
 */
#ifndef KVFS_NODE_STORE_DISK_VALUE_FILE_H
#define KVFS_NODE_STORE_DISK_VALUE_FILE_H

#include <stdatomic.h>
#include <stdbool.h>

#include "common/base/buf.h"
#include "common/base/err.h"

#define VALUE_DIR_PARTS 256u /* the directories XX */

struct value_dir;
struct store_file; /* one that is being written, see store.h */

/*
 * Opens or creates the directory. sync: a finished value is on the disk. *broken must outlive the
 * directory; it is set when writing or syncing a file fails, unless the disk is merely full. After
 * such a failure the kernel no longer knows what is not on the disk, and the next sync would
 * succeed.
 */
int value_dir_open(const char *path, bool sync, atomic_bool *broken, struct value_dir **out,
                   struct err *err);
void value_dir_close(struct value_dir *d);
/* False if the directory, or a part of it, is no longer at `path`. Reopening recreates it. */
bool value_dir_is_at(const struct value_dir *d, const char *path);

/* Returns an id that was not used before in this directory. Any thread. */
uint64_t value_dir_next_id(struct value_dir *d);
/* Opens a value. Returns the descriptor, which the caller closes, or -errno. */
int value_dir_read(struct value_dir *d, uint64_t id);
/* Returns the size of all kept files, those of earlier processes included. Never blocks. */
uint64_t value_dir_size(const struct value_dir *d);
/* Removes the file of a value, if it is there. */
void value_dir_remove(struct value_dir *d, uint64_t id);

struct value_extent {
    uint64_t offset, len;
};
/*
 * Frees the space of a file outside the extents in `keep`, which this sorts; the rest then reads as
 * zeros. A file that is damaged or cannot have holes stays as it is. 0, or the -errno of a shortage
 * of descriptors or memory.
 */
int value_dir_punch(struct value_dir *d, uint64_t id, struct value_extent *keep, size_t n_keep);

/* Returns 1 if there is any value file, 0 if there is none, or -errno: perhaps there is one. */
int value_dir_used(struct value_dir *d);
/* Sets the size of the files of earlier processes, until value_dir_survey() has measured them. */
void value_dir_assume_size(struct value_dir *d, uint64_t size);
/*
 * Measures the files of earlier processes in one part, and puts their ids into `out`, as u64 in
 * host order. Never includes an id that this process has issued. Blocks. 0 or -errno.
 */
int value_dir_survey(struct value_dir *d, unsigned part, struct buf *out);
/* Notes that this process may leave an orphan or a wrong size behind. Any thread. */
void value_dir_request_sweep(struct value_dir *d);
bool value_dir_needs_sweep(const struct value_dir *d);

/* Creates a file and reserves its space, so that a full disk shows here (-ENOSPC). */
int value_file_begin(struct value_dir *d, uint64_t size, struct store_file **out);
/* Keeps the file out of the page cache, as far as possible. Call it before the first write. */
void value_file_skip_cache(struct store_file *f);
/* Has value_file_finish() sync the file, even if the directory does not. */
void value_file_force_sync(struct store_file *f);
int value_file_write(struct store_file *f, struct span part);
/*
 * Call when all bytes are written. If the directory syncs, the file and its name are then on the
 * disk. -EINVAL: bytes are missing.
 */
int value_file_finish(struct store_file *f);
uint64_t value_file_id(const struct store_file *f);
/* The database names the file now, so it stays. Frees f. */
void value_file_keep(struct store_file *f);
/*
 * The database may yet name the file: value_file_abort() will leave it to value_dir_remove(), or to
 * the sweep at the next start.
 */
void value_file_leave(struct store_file *f);
/* Removes the file and frees f. NULL is allowed. */
void value_file_abort(struct store_file *f);

#endif
