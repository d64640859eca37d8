/*
 * dumpdir.h - the list of names that `tar -g` gives each directory ("Dumpdir" in GNU tar's manual).
 * It also names the unchanged files, which an incremental archive leaves out. No I/O. Results
 * borrow from the input.
 */
#ifndef KVFS_CTL_ARCHIVE_DUMPDIR_H
#define KVFS_CTL_ARCHIVE_DUMPDIR_H

#include "common/base/buf.h"

enum dumpdir_place {
    DUMPDIR_NONE,
    DUMPDIR_IN_HEADER, /* of the format posix */
    DUMPDIR_IN_DATA,   /* of the format gnu */
    DUMPDIR_UNKNOWN,   /* the headers are malformed, and may have one */
};

/* The letters are stored. */
enum dumpdir_kind {
    DUMPDIR_SAVED = 'Y',   /* a file in the archive */
    DUMPDIR_OMITTED = 'N', /* an unchanged file, or an excluded file or directory */
    DUMPDIR_DIRECTORY = 'D',
    /* These have whole paths, and may be about any directory of the archive: */
    DUMPDIR_RENAME_FROM = 'R',
    DUMPDIR_RENAME_TO = 'T',
    DUMPDIR_RENAME_THROUGH = 'X',
};

struct dumpdir_entry {
    enum dumpdir_kind kind;
    struct span name;
};

/* Takes the bytes that begin with a member's first header. Sets *list if it is in one of those. */
enum dumpdir_place dumpdir_find(struct span headers, struct span *list);
/* Takes the first entry off *list. 1, 0 at the end, or -EBADMSG. */
int dumpdir_next(struct span *list, struct dumpdir_entry *out);

#endif
