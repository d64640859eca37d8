/* saved_range.h - the keys of a snapshot that a command is about. Calls block; 0 or -errno. */
#ifndef KVFS_CTL_BACKUP_SAVED_RANGE_H
#define KVFS_CTL_BACKUP_SAVED_RANGE_H

#include "common/cluster/cluster_catalog.h"

/* Starts as {0}, and is finished even after an error. */
struct saved_range {
    uint64_t number;
    struct span prefix; /* the longer of the snapshot's own and the one that was asked for */
    struct catalog catalog;
};

/* Borrows the prefix. -ENOENT: there is no such snapshot, or it is of other keys. */
int saved_range_find(struct saved_range *r, struct cluster *cluster, const char *name,
                     struct span prefix, struct err *err);
/* -ENOENT: the snapshot has been deleted, so what was read of it may lack keys. */
int saved_range_confirm(const struct saved_range *r, struct cluster *cluster, struct err *err);
void saved_range_fini(struct saved_range *r);

#endif
