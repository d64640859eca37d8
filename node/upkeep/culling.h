/* culling.h - deletes the files of one page that an expiry rule has found due. */
#ifndef KVFS_NODE_UPKEEP_CULLING_H
#define KVFS_NODE_UPKEEP_CULLING_H

#include "common/expiry/cluster_expiry.h"

/* The caller sets the first two, which are borrowed, and zeroes the rest. */
struct culling {
    struct cluster *cluster;
    struct waiter *waiter;

    uint64_t n_deleted;
    uint64_t n_held;    /* files that stay, because a mount counts on being their only writer ... */
    struct err holder;  /* ... and the last such mount */
    uint64_t n_failed;  /* files that could not be deleted ... */
    struct err failure; /* ... and the last cause */
};

/*
 * Deletes those of scan->due that are still due by these rules, and gives their directories
 * the present time. Uses up that list, and adds to the counts. Blocks. Returns 0, or -errno if no
 * further page is worth trying.
 */
int culling_run(struct culling *c, const struct expiry_rules *rules, struct expiry_scan *scan,
                struct err *why);

#endif
