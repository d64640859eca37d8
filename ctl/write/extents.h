/* extents.h - the parts of a value that awaits its key: an array of struct extent. None blocks. */
#ifndef KVFS_CTL_WRITE_EXTENTS_H
#define KVFS_CTL_WRITE_EXTENTS_H

#include "common/cluster/cluster.h"

/* Appends all of `source` at this offset, and takes its reference. 0 or -ENOMEM. */
int extents_add(struct buf *extents, uint64_t offset, struct pinned *source);
/* Returns the value that they make up; it borrows them. */
struct patch extents_patch(const struct buf *extents, uint64_t size);
void extent_list_fini(struct buf *extents);

#endif
