/*
 * heritage.h - what the members of an ordinary tar archive inherit from the directories that they
 * are imported into. A backup has the exact rights of its keys, and inherits nothing. One thread.
 * Calls block, and return 0 or -errno.
 */
#ifndef KVFS_CTL_WRITE_HERITAGE_H
#define KVFS_CTL_WRITE_HERITAGE_H

#include "ctl/archive/link_table.h"
#include "ctl/write/known_keys.h"

/* The caller sets `keys`, and zeroes the others. */
struct heritage {
    struct known_keys *keys;  /* borrowed; has the cluster, and gets the text of an error */
    struct id_map numbers;    /* by the hash of a directory: that of what it passes on, in ... */
    struct link_table passed; /* ... this table */
    struct buf attrs;         /* of the latest result */
};

/*
 * Gives a member the default ACL of its directory, unless it has an ACL. rec->attrs is then valid
 * until the next call. new_dir: the outermost directory that it creates. Call it before the store.
 */
int heritage_apply(struct heritage *h, struct span key, struct span new_dir, struct record *rec);
/*
 * Sets *out to the marker that `mkdir -p` gives this missing directory below new_dir. Its mode is 0
 * if it inherits nothing, and so needs none. Its attrs are valid until the next call.
 */
int heritage_of_parent(struct heritage *h, struct span dir, struct span new_dir,
                       struct record *out);
void heritage_fini(struct heritage *h);

#endif
