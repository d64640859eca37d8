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
    bool in_cut; /* see fetch_args */
};

/* Writes k, whose data a read from offset 0 has found. Blocks; 0 or -errno. */
int download_key(const struct download *d, struct writer_key k, const struct read_result *found);

#endif
