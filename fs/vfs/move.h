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
    MOVE_OVER_KNOWN, /* only the file `target_id` */
    MOVE_OVER_COPY,  /* only a copy that an interrupted move in format 1 left */
};

struct moved {
    struct file_move file; /* the caller unrefs its snapshot */
    bool replaced;         /* it replaced something */
    /* record_file_id() of what has moved, and of what it replaced; 0: not known */
    uint64_t file_id, replaced_id;
};

struct move {
    struct span from, to;
    enum move_over over;
    uint64_t source_id; /* fail with -ESTALE unless it has this record_file_id(); 0: any */
    uint64_t target_id;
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
 * Takes the inode of f, which is held under the old name, to the new one; f may be NULL. If another
 * mount had renamed or replaced it before, it stays behind. 0 or -ENOMEM. (rename.c)
 */
int fs_move_inode(struct fs *fs, struct file *f, const struct move *m, const struct moved *result);

/* True if m->source_id lets this live record move. */
bool move_may_take(const struct move *m, const struct record *source);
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
