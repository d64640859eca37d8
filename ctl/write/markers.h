/* markers.h - tests on the keys of directories. */
#ifndef KVFS_CTL_WRITE_MARKERS_H
#define KVFS_CTL_WRITE_MARKERS_H

#include <sys/stat.h>

#include "common/cluster/cluster.h"
#include "common/proto/attrs/marker.h"

/* True if `dir` is the marker of a directory that holds the key, or all keys of this prefix. */
static inline bool marker_is_above(struct span dir, struct span key)
{
    return key_is_marker(dir) && dir.len < key.len && span_has_prefix(key, dir);
}

/* True if a backup with this key has more than directories. */
static inline bool key_is_file(struct span key, uint32_t mode, uint64_t size)
{
    return size > 0 || !(key_is_marker(key) || S_ISDIR(mode));
}

/* Sets *out to false also if the directory is beyond the token's prefix. Blocks. */
int marker_is_missing(struct cluster *cluster, struct span key, bool *out, struct err *err);

#endif
