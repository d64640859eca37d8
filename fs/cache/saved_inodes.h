/*
 * saved_inodes.h - keeps a record of each inode in the state table, so that the kernel's ids stay
 * valid for the next worker. Nothing here blocks.
 */
#ifndef KVFS_FS_CACHE_SAVED_INODES_H
#define KVFS_FS_CACHE_SAVED_INODES_H

#include "fs/cache/inode.h"

/*
 * Adds the previous worker's inodes to a new table, with no valid attributes. From then on the
 * table saves its inodes as records of this type. -EBADMSG or -ENOMEM.
 */
int inodes_restore(struct inode_table *t, struct state_table *state, enum state_type type,
                   enum restart_cause after);
/*
 * Call once the open files are restored. Frees the inodes that nothing refers to, and revokes the
 * others' names, since no worker has followed the change feed for a moment.
 */
void inodes_finish_restore(struct inode_table *t);
/* For a hand-over. Otherwise the records say too little about what the kernel has cached. */
void inodes_save_all(struct inode_table *t);

#endif
