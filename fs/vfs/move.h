/*
 * move.h - moves one key to another name. The cluster cannot rename a key, so its record is copied,
 * and the old one deleted unless it has changed meanwhile; then it is copied again. Whenever this
 * stops, the key is whole under its old name, its new one, or both. The copy keeps the
 * generation, and shares the blocks on the replicas that the two keys have in common.
 */
#ifndef KVFS_FS_VFS_MOVE_H
#define KVFS_FS_VFS_MOVE_H

#include "fs/vfs/impl.h"

/* What may be replaced under the new name. */
enum move_over {
    MOVE_OVER_ANY,
    MOVE_OVER_NOTHING,
    MOVE_OVER_COPY, /* only a copy that an interrupted move of the same key left */
};

struct moved {
    struct file_move file; /* the caller unrefs its snapshot */
    bool replaced;         /* it replaced something */
};

struct move {
    struct span from, to;
    enum move_over over;
    /* The version that the caller has last seen, which saves asking a majority; none: not known.
     * And the size of its value. */
    struct ballot version;
    uint64_t size;
    /* The key, if the caller has just read it: the first try copies that, and takes it over. NULL,
     * or without a version: the caller has not. */
    struct read_result *read;
};

/*
 * Moves the key; blocks. *out is set only on success. -ENOENT: there is no such key, or another
 * client moved or deleted it meanwhile: of several, exactly one gets it. -EEXIST: `over` does not
 * allow replacing the new name. -EBUSY: others kept writing to the key for ten seconds. -EHOSTDOWN
 * and other errors of the cluster.
 */
int key_move(struct fs *fs, struct caller *who, const struct move *m, struct moved *out);

#endif
