/* upload.h - streams one value from an archive to the replicas, where nobody sees it yet. */
#ifndef KVFS_CTL_BACKUP_UPLOAD_H
#define KVFS_CTL_BACKUP_UPLOAD_H

#include "common/cluster/cluster.h"
#include "ctl/archive/reader.h"
#include "ctl/base/progress.h"

#define UPLOAD_PART_LEN (4u << 20)

struct upload {
    struct cluster *cluster;
    struct reader *reader;
    struct progress *progress;
    struct err *err;
};

/*
 * Reads the value of the reader's current member, and appends its parts to *extents, an array of
 * struct extent. The last part stays in memory. Blocks; 0 or -errno.
 */
int upload_value(const struct upload *u, const struct tar_member *m, struct buf *extents);

/* Appends all of `source` at this offset, and takes its reference. 0 or -ENOMEM. */
int extents_add(struct buf *extents, uint64_t offset, struct pinned *source);
/* Returns the value that they make up; it borrows them. */
struct patch extents_patch(const struct buf *extents, uint64_t size);
void extent_list_fini(struct buf *extents);

#endif
