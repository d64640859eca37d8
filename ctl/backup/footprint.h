/*
 * footprint.h - the room that restoring a backup takes. Copies of a file share their blocks in the
 * cluster, but are restored one by one, so that may be far more than the cluster uses.
 */
#ifndef KVFS_CTL_BACKUP_FOOTPRINT_H
#define KVFS_CTL_BACKUP_FOOTPRINT_H

#include "ctl/base/connection.h"

/* Starts as {0}, and owns nothing. */
struct footprint {
    uint64_t n_bytes; /* of one replica, without holes */
};

/* Call for each name that is saved, including each name of a hard-linked file. */
void footprint_add(struct footprint *f, const struct record *rec);
/*
 * Warns on stderr if that is much more than the nodes store. Blocks to ask them, unless it is
 * small. Says nothing if no node responds.
 */
void footprint_warn(const struct footprint *f, struct ctl *ctl);

#endif
