/* import.h - makes keys of the members of an ordinary tar archive, as if unpacked in a mount. */
#ifndef KVFS_CTL_ARCHIVE_IMPORT_H
#define KVFS_CTL_ARCHIVE_IMPORT_H

#include "common/base/err.h"
#include "ctl/archive/member.h"

struct archive_entry;

/* What the last member borrows. Starts as {0}. */
struct import {
    struct buf key, copy_of, attrs;
    struct err lost;
    struct span headers; /* the caller sets this to the entry's raw headers, if it has them */
};

/*
 * Fills in *m, which is {0} before, from an entry that has a path. Returns 1, 0 for a directory
 * that has no marker, or -errno. The top directory becomes ROOT_KEY, with is_above.
 */
int import_member(struct import *im, struct archive_entry *entry, struct tar_member *m,
                  struct err *err);
void import_fini(struct import *im);

/* Steps through the extended attributes, after archive_entry_xattr_reset(). False at the end. */
bool import_next_xattr(struct archive_entry *entry, struct span *name, struct span *value);

#endif
