/* download.h - streams one key from the cluster into an archive, in bounded memory. */
#ifndef KVFS_CTL_BACKUP_DOWNLOAD_H
#define KVFS_CTL_BACKUP_DOWNLOAD_H

#include "common/cluster/cluster.h"
#include "ctl/archive/writer.h"
#include "ctl/base/progress.h"

struct download {
    struct cluster *cluster;
    struct writer *writer;
    struct progress *progress;
    struct err *err;
    enum { SKIP_NOTHING, SKIP_DAMAGED, SKIP_UNREACHABLE_TOO } skips;
};

/* True if further keys may follow one that has failed with rc. */
static inline bool download_skips(const struct download *d, int rc)
{
    return (rc == -EBADMSG && d->skips != SKIP_NOTHING) ||
           (rc == -EHOSTDOWN && d->skips == SKIP_UNREACHABLE_TOO);
}

/*
 * Writes k, whose data a read from offset 0 has found. Blocks; 0 or -errno. A large value is read
 * twice if it may be skipped, since a member cannot be taken back. So is the archive's last: see
 * writer_key.data_sum.
 */
int download_key(const struct download *d, struct writer_key k, const struct read_result *found,
                 bool is_last);

#endif
