/*
 * saved_files.h - keeps records of the open files and their handles in the state table.
 *
 * A file's record says that it is dirty before any write is acknowledged. If the worker then
 * crashes, the file is *failed*: its handles get FILE_CRASHED for good, and its name leads to a new
 * inode. A file whose contents the cluster no longer has under any name gives -ESTALE instead.
 */
#ifndef KVFS_FS_FILE_SAVED_FILES_H
#define KVFS_FS_FILE_SAVED_FILES_H

#include "fs/file/file.h"

/* Call when the kernel is about to get the handle, whose id is set. Does not block. */
void handle_save(struct handle *h);

/* --- the worker that hands over --- */

/* -EBUSY if a file cannot be handed over now, which *why names. Does not block. */
int files_check_hand_over(struct fs *fs, struct err *why);
/* No call may be under way. Flushes and saves all files, and blocks for that. Sets who->why. */
int files_hand_over(struct fs *fs, struct caller *who);

/* --- its successor, before it serves --- */

/*
 * Restores the files, and adds their handles to fs->open_files. Logs each file that has lost data.
 * -ENOTRECOVERABLE: no handle is left that could report such a loss. -EBADMSG, -ENOMEM.
 */
int files_restore(struct fs *fs, enum restart_cause after);
/* Fails a file whose mapped pages the kernel had passed to the crashed worker. */
void file_fail(struct file *f);
/* After the loss of a lock, fails each open file as soon as a mapping turns out to change it. */
void files_fence_mappings(struct fs *fs);
/*
 * Creates, empty, the open files whose first commit the crash has prevented: a program may go on to
 * refer to their names. Blocks. Failures are ignored, since those files are logged as lost.
 */
void files_create_lost(struct fs *fs, struct caller *who);

#endif
