/*
 * flusher.h - the thread that does what no call should wait for. It removes the files of values
 * that no record names any more, which takes half a second for a gigabyte. With --fsync everysec it
 * also syncs the log once a second, if something was written.
 */
#ifndef KVFS_NODE_STORE_DISK_FLUSHER_H
#define KVFS_NODE_STORE_DISK_FLUSHER_H

#include "node/store/disk/rocks.h"
#include "node/store/disk/value_file.h"

struct flusher;

/* Starts the thread. Borrows both. 0, -ENOMEM, -EAGAIN. */
int flusher_start(struct rocks *rocks, struct value_dir *values, struct flusher **out);
/* Joins the thread; the last writes may stay unsynced. NULL is allowed. */
void flusher_stop(struct flusher *f);

/* Call after each write that is to be synced within a second. Any thread. */
void flusher_wrote(struct flusher *f);
/*
 * Removes the file of a value that no record names. settled: not even a crash can bring back a
 * record that does. Otherwise the file stays until all that is in the log now is on the disk, for
 * as long as that takes. Never blocks. Any thread.
 */
void flusher_remove(struct flusher *f, uint64_t id, bool settled);
/* Between these two, files are removed only for flusher_wait(). Any thread. */
void flusher_hold(struct flusher *f);
void flusher_release(struct flusher *f);
/*
 * Waits until the files that are to be removed are gone, for 2 s at most. Does not wait for those
 * that stay because the log cannot be synced.
 */
void flusher_wait(struct flusher *f);

#endif
