/*
 * absences.h - the names that lookups have found free, which -o nocto reports again without a
 * request. An entry lasts while its mark holds (invalidate.h), or until another takes its slot.
 * Any thread; nothing blocks.
 */
#ifndef KVFS_FS_CACHE_ABSENCES_H
#define KVFS_FS_CACHE_ABSENCES_H

#include "fs/cache/invalidate.h"

struct absences;

struct absences *absences_new(struct inode_table *inodes); /* borrows; NULL: out of memory */
void absences_free(struct absences *a);                    /* accepts NULL */

/* Copies the key of a file. mark: for it and all below it, from before the lookup. */
void absences_put(struct absences *a, struct span key, const struct cache_mark *mark);
void absences_drop(struct absences *a, struct span key);
bool absences_has(struct absences *a, struct span key);

#endif
