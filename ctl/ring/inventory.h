/*
 * inventory.h - what each node stores under the present ring and under the target ring. It counts
 * records of all classes, and a block once for each node, however many values share it. All
 * sizes are plain.
 */
#ifndef KVFS_CTL_RING_INVENTORY_H
#define KVFS_CTL_RING_INVENTORY_H

#include "ctl/status/survey.h"

struct amount {
    double keys, bytes; /* fractional where estimated */
};

struct node_plan {
    struct amount before, gained, lost;
};

/* Adds a key, or a sample that stands for several, to the nodes of a layout with a target ring. */
void inventory_place(const struct layout *l, struct span key, struct amount size,
                     struct node_plan *nodes);
/*
 * Adds the stored keys to `nodes`, which are by number, up to a limit. Sets *complete if that was
 * all. Blocks, and pauses the writers as a backup does. 0 or -errno.
 */
int inventory_take(struct cluster *cluster, const struct survey *s, struct node_plan *nodes,
                   bool *complete, struct err *err);

#endif
