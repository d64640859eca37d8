/*
 * move.h - moves one key to another name. It keeps its generation, and shares its blocks on the
 * replicas that the two keys have in common.
 */
#ifndef KVFS_FS_VFS_MOVE_H
#define KVFS_FS_VFS_MOVE_H

#include "fs/vfs/impl.h"

/* What may be replaced under the new name. */
enum move_over {
    MOVE_OVER_ANY,
    MOVE_OVER_NOTHING,
    MOVE_OVER_COPY, /* only a copy that an interrupted move in format 1 left */
};

struct moved {
    struct file_move file; /* the caller unrefs its snapshot */
    bool replaced;         /* it replaced something */
    uint64_t file_id;      /* record_file_id() of what has moved; 0: not known */
};

struct move {
    struct span from, to;
    enum move_over over;
    /* The version that the caller has last seen, which saves asking a majority; none: not known.
     * And the size of its value. */
    struct ballot version;
    uint64_t size;
    bool only_version; /* fail with -ECANCELED if the key has another */
    /* The key, if the caller has just read it: the first try copies that, and takes it over. NULL,
     * or without a version: the caller has not. */
    struct read_result *read;
};

/*
 * Moves the key; blocks. *out is set only on success. -ENOENT: there is no such key, or another
 * client moved or deleted it meanwhile: of several, exactly one gets it. -EEXIST: `over` does not
 * allow replacing the new name. -EBUSY: others kept writing to the key. -EHOSTDOWN
 * and other errors of the cluster.
 */
int key_move(struct fs *fs, struct caller *who, const struct move *m, struct moved *out);

/*
 * True if f, held under the old name, is what has moved. If another mount had renamed or replaced
 * it before, its inode is superseded, so that it stays behind and follows its own forward.
 */
bool fs_is_moved_file(struct fs *fs, struct file *f, const struct moved *result);

/* True if m->over lets `source` replace this live target. */
bool move_may_replace(const struct move *m, const struct record *source,
                      const struct record *target);
/* Adjusts the times of *moved, which is the source's record on its way to replace `target`. */
void move_set_times(const struct move *m, const struct record *target, struct record *moved);

/* move_format1.c. If format1_moves(), the others stand in for key_move(), dir_claim_and_move(). */
bool format1_moves(struct fs *fs);
int format1_key_move(struct fs *fs, struct caller *who, const struct move *m, struct moved *out);
int format1_tree_move(struct fs *fs, struct caller *who, struct span from, struct span to,
                      bool noreplace);

#endif
