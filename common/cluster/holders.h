/*
 * holders.h - finds the mounts that count on being the only writers of a tree: exclusive ones, and
 * 0.11.0's with write-behind. Calls block. They return -EBUSY for such a mount, which err names,
 * with the way to end it; otherwise 0, or -errno with a text in err.
 */
#ifndef KVFS_COMMON_CLUSTER_HOLDERS_H
#define KVFS_COMMON_CLUSTER_HOLDERS_H

#include "common/base/id_map.h"
#include "common/cluster/cluster.h"

/* Looks for a mount that holds any key with this prefix. */
int holders_check_tree(struct cluster *cluster, struct span prefix, struct err *err);

/* Remembers answers for some seconds. The caller sets the first two, which are borrowed. */
struct holders {
    struct cluster *cluster;
    struct span prefix;  /* of most keys that will be asked about */
    struct id_map found; /* by the hash of a directory */
    uint64_t since_us;
};

/* Looks for a mount that holds this key, or with a marker that directory as a whole. */
int holders_check_key(struct holders *h, struct span key, struct err *err);
/* Forgets all answers, and frees them. */
void holders_forget(struct holders *h);

#endif
