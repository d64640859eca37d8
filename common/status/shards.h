/* shards.h - what the nodes' reports say about the cluster's parity. No I/O. */
#ifndef KVFS_COMMON_STATUS_SHARDS_H
#define KVFS_COMMON_STATUS_SHARDS_H

#include "common/status/report.h"

/* Bytes are of all nodes that have responded. */
struct shards {
    struct parity_setting setting; /* the newest */
    uint64_t shard_bytes, saved_bytes, retired_bytes;
    bool is_unprotected; /* some shard may have too few holders, until the nodes have checked it */
    bool is_held_up;     /* deleting sharded files frees nothing */
};

struct shards shards_of(const struct layout *l, const struct node_report *reports);
/* True if each sharded block keeps two holders without this node, and those that are not up. */
bool shards_spare(const struct layout *l, const struct node_report *reports, unsigned node);
/*
 * Checks that the members of a layout, which may be planned, can hold shards. Those that have not
 * responded pass. 0, or -EINVAL with the reason.
 */
int shards_check_members(const struct layout *l, const struct node_report *reports,
                         struct err *why);

#endif
