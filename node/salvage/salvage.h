/*
 * salvage.h - --salvage: merges what is readable of damaged stores into a new cluster of one node.
 *
 * A damaged store must never vote again, since it may have lost deletions. The new cluster has
 * another id, so neither the old one's nodes nor its clients use it.
 */
#ifndef KVFS_NODE_SALVAGE_SALVAGE_H
#define KVFS_NODE_SALVAGE_SALVAGE_H

#include "common/ring/config.h"
#include "node/store/readable_parts.h"

struct salvage_opts {
    const struct config *cfg;
    struct store *target; /* new, or left by an earlier salvage; no replica may have it open */
    const char *target_dir;
    const char *const *dirs; /* these are not changed */
    unsigned n_dirs;
    /* Opens what is readable of dir, as damaged_db_open() does. */
    int (*open)(const char *dir, const char *scratch, struct readable_parts *out, struct err *err);
};

/*
 * Copies the newest readable version of each key, tombstones included, and logs what it cannot
 * read. Blocks until then, or until the process is told to stop (-ECANCELED). 0 or -errno.
 */
int salvage_run(const struct salvage_opts *opts, struct err *err);

#endif
