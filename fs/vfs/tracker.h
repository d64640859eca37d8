/*
 * tracker.h - threads that follow other clients' changes as the feed reports them: the directories
 * that move or go, and open files. getcwd(), cached pages and mappings ask the mount nothing.
 * While the feed is not live, one more thread polls the open files in its place.
 */
#ifndef KVFS_FS_VFS_TRACKER_H
#define KVFS_FS_VFS_TRACKER_H

#include "fs/vfs/fs.h"

struct tracker;

/* Borrows both until tracker_stop(). 0 or -errno. */
int tracker_start(struct fs *fs, struct callers *callers, struct tracker **out);
/* Ends the work under way, joins the threads, and frees it. Accepts NULL. */
void tracker_stop(struct tracker *t);
/* Puts off all work until tracker_resume(). True once none is under way. Neither blocks. */
bool tracker_pause(struct tracker *t);
void tracker_resume(struct tracker *t);

/*
 * One of its steps. A stat from another pid namespace cannot be refused, since it may be an fstat.
 * So the name of a pre-image's inode must go, even if the kernel cannot expire names gently.
 */
void tracker_revoke_replaced_name(struct fs *fs, struct file *f);

#endif
