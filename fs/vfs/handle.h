/* handle.h - an open file description: a file and how it was opened. */
#ifndef KVFS_FS_VFS_HANDLE_H
#define KVFS_FS_VFS_HANDLE_H

#include "fs/cache/follow.h"
#include "fs/file/file.h"

struct handle {
    struct file *file; /* referenced, and counted as open */
    bool write, append;
    bool keeps_pages;          /* the kernel's pages are of the opened version, and may stay */
    bool dropping;             /* else the kernel drops them before it uses this handle */
    struct follow_pages pages; /* what they are of after that; file's lock, as dropping */
    struct list link;          /* in fs->open_files */
    bool sync;              /* opened with O_SYNC or O_DSYNC */
    atomic_bool append_now; /* O_APPEND as of the latest write; `append` is as of the open */
    atomic_bool flushed;    /* one of its descriptors has been closed */
};

#endif
