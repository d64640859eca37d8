/*
 * tracker.h - a thread that follows the directories which other clients move or remove, as the feed
 * reports that. Otherwise getcwd(), which asks the mount nothing, would keep the old name.
 */
#ifndef KVFS_FS_VFS_TRACKER_H
#define KVFS_FS_VFS_TRACKER_H

#include "fs/vfs/fs.h"

struct tracker;

/* Borrows both until tracker_stop(). 0 or -errno. */
int tracker_start(struct fs *fs, struct callers *callers, struct tracker **out);
/* Ends the work under way, joins the thread, and frees it. Accepts NULL. */
void tracker_stop(struct tracker *t);

#endif
