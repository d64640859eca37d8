/*
 * opened.h - all that the kernel has open, by the ids under which it knows that ("fh"): files and
 * directories, of the mount, of snapshots and of .kvfs. Ids stay valid for the next worker.
 *
 * Any thread may call; functions that take a caller may block. An entry lives until the kernel
 * releases it, which follows all other requests that name it.
 */
#ifndef KVFS_FS_VFS_OPENED_H
#define KVFS_FS_VFS_OPENED_H

#include "fs/vfs/control.h"

struct open_table;
struct opened;

/* Borrows both. NULL: out of memory. */
struct open_table *open_table_new(struct fs *fs, struct control *control);
void open_table_free(struct open_table *t); /* accepts NULL; fs_free() closes the handles */
/* Returns 0 while anything is open, and otherwise a number that changes with each open. */
uint64_t open_table_idle_mark(struct open_table *t);

/*
 * Call before an open of this inode, or a create in it. 0, or -ENFILE beyond MEMORY_N_OPEN, which
 * is logged at most once a minute.
 */
int open_table_admit(struct open_table *t, uint64_t ino);
/* Enters a handle, which stays the caller's, and sets its id. 0 or -ENOMEM. */
int opened_add_handle(struct open_table *t, struct handle *h);
/* These open a file below .kvfs, and any directory. flags: of open(2). */
int opened_add_control(struct open_table *t, struct caller *who, uint64_t ino, int flags,
                       uint64_t *id);
int opened_add_dir(struct open_table *t, struct caller *who, uint64_t ino, int flags, uint64_t *id);
struct opened *opened_find(struct open_table *t, uint64_t id); /* or NULL */
void opened_remove(struct opened *o);                          /* accepts NULL */

/* Returns the handle if it is that of a file outside .kvfs, or else NULL. Accepts NULL. */
struct handle *opened_handle(const struct opened *o);
struct dir_handle *opened_dir(const struct opened *o); /* of a directory outside .kvfs */
/* Gets the file of a snapshot, borrowed. A successor opens it again on first use. */
int opened_snapshot_file(struct opened *o, struct caller *who, struct snapfs_file **out);
/* Reads a file below .kvfs. The caller owns *out. -ESTALE: a crash has lost its text. */
int opened_read_control(struct opened *o, struct caller *who, uint64_t off, size_t len,
                        struct value *out);
/* As fs_readdir(). -ESTALE: a crash has lost the listing, which must start again at offset 0. */
int opened_readdir(struct opened *o, struct caller *who, uint64_t off, bool may_wait,
                   struct fs_dirent *out);
/* Returns the length of the latest text that is open on this inode of .kvfs, or 0. */
size_t opened_text_len(struct open_table *t, uint64_t ino);
/* Counts the entry just read at `off` as a lookup. LOOK_AGAIN: the kernel must look it up. */
int opened_remember(struct opened *o, struct caller *who, uint64_t off, struct fs_entry *out);

/* Saves the listings and texts, while no call is under way. -EBUSY: see who->why. */
int open_table_hand_over(struct open_table *t, struct caller *who);
/* Call after files_restore(). -EBADMSG or -ENOMEM. */
int open_table_restore(struct open_table *t, enum restart_cause after);

#endif
