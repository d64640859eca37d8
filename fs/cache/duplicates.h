/*
 * duplicates.h - the rule that a file is open through only one inode, and that inode's proxies.
 *
 * A file gets a *duplicate* inode when its new name is looked up while an O_PATH descriptor or a
 * bind mount keeps the old inode. That is harmless until both are opened. So an open first makes
 * its inode *active*, which succeeds only once that is known to differ from every other active
 * inode with its number. A duplicate of an active inode becomes its proxy instead.
 *
 * The number alone does not decide that, since a copy can have it too, as after an interrupted
 * rename in format 1. The caller compares the two in the cluster (fs/file/unique.c).
 *
 * Any thread may call; nothing blocks.
 */
#ifndef KVFS_FS_CACHE_DUPLICATES_H
#define KVFS_FS_CACHE_DUPLICATES_H

#include "fs/cache/inode.h"

/* An active inode that has the number of another. */
struct candidate {
    struct inode *inode; /* referenced; NULL: there is none */
    uint64_t activation; /* as in struct file_entry */
};

/* For an inode that is not active: the oldest candidate with which it has not been compared. */
struct candidate inode_next_candidate(struct inode_table *t, struct inode *in);
/* Records that the candidate is another file. */
void inode_differs_from(struct inode_table *t, struct inode *in, struct candidate c);
/* The inode needs a struct file, and is active until that is freed. False: a candidate is left. */
bool inode_activate(struct inode_table *t, struct inode *in);
bool inode_is_active(struct inode_table *t, const struct inode *in);

enum merge_result {
    MERGE_DONE,
    MERGE_OBSOLETE, /* either inode has changed its role; look for a candidate again */
    MERGE_BUSY,     /* the kernel may use a name of the duplicate, or a call refers to it */
};
/* Makes the duplicate with this id a proxy of the candidate. Hold no reference to the duplicate. */
enum merge_result inode_merge(struct inode_table *t, uint64_t id, struct candidate c);

/* As inode_activate(), without comparing: the previous worker has done that. */
void inode_activate_inherited(struct inode_table *t, struct inode *in);

#endif
