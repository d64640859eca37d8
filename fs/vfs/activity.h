/* activity.h - the text of .kvfs/activity: the busiest processes, and the open files. */
#ifndef KVFS_FS_VFS_ACTIVITY_H
#define KVFS_FS_VFS_ACTIVITY_H

#include "fs/vfs/report.h"

/* Appends JSON and a newline. A user other than root sees only what is their own. Reads /proc. */
void report_activity(const struct report_source *src, const struct caller *viewer, struct buf *out);

#endif
