/* upload.h - streams one value from a backup to the replicas, where nobody sees it yet. */
#ifndef KVFS_CTL_BACKUP_UPLOAD_H
#define KVFS_CTL_BACKUP_UPLOAD_H

#include "common/cluster/cluster.h"
#include "ctl/archive/member.h"
#include "ctl/base/progress.h"
#include "ctl/write/extents.h"

#define UPLOAD_PART_LEN (4u << 20)

struct value_source {
    /*
     * 1: the next bytes, valid until the next call; offsets ascend, and gaps are holes. 0: the
     * value is complete. Or -errno.
     */
    int (*next)(void *ctx, uint64_t *offset, struct span *bytes);
    void *ctx;
};

struct upload {
    struct cluster *cluster;
    struct value_source source;
    struct progress *progress;
    struct err *err;
};

/*
 * Reads the value of the member, and appends its parts to *extents, an array of
 * struct extent. The last part stays in memory. Blocks; 0 or -errno.
 */
int upload_value(const struct upload *u, const struct tar_member *m, struct buf *extents);
/* Replaces the parts of a value of this size by one that the replicas hold. Blocks; 0 or -errno. */
int upload_join(const struct upload *u, struct span key, uint64_t size, struct buf *extents);

#endif
