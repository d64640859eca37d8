/*
 * dir_claim.h - makes directory moves of different mounts exclude one another, by a claim in the
 * marker of the source (docs/protocol.md, Moving a directory). Functions that take a caller block,
 * and may fail with -EINTR or an error of the cluster.
 */
#ifndef KVFS_FS_VFS_DIR_CLAIM_H
#define KVFS_FS_VFS_DIR_CLAIM_H

#include "fs/vfs/impl.h"

#define CLAIM_ATTR "kvfs.claim" /* hidden from programs */

struct dir_claim {
    uint64_t id;    /* random; 0: there is no claim */
    bool committed; /* keys may have moved, so others complete the move instead of revoking it */
    struct span to;
};

/* Decodes the claim in the marker of `from`, and borrows from it. A malformed claim is none. */
struct dir_claim dir_claim_of(struct span from, const struct record *marker);

struct tree_move {
    struct span from, to;
    uint64_t claim_id; /* 0: the cluster is in format 1 */
    unsigned depth;    /* 0: a program on this mount asked for it; else it is in the way of that */
};

/*
 * Moves a directory, first completing any move that is in its way. -ENOENT: another mount has moved
 * it, or the target's parent. -EEXIST, -ENOTEMPTY, -EBUSY: as move_mark_target() and move_keys().
 */
int dir_claim_and_move(struct fs *fs, struct caller *who, struct span from, struct span to,
                       bool noreplace);
/* -ECANCELED: another mount has ended the move, and keys under the old name are not its own. */
int dir_claim_check(struct fs *fs, struct caller *who, const struct tree_move *m);
/* Completes or revokes a move from or to `prefix`, if there is one. */
int dir_claim_settle(struct fs *fs, struct caller *who, struct span prefix, unsigned depth);

/*
 * Moves all keys below the marker. -ENOTEMPTY: the new names of some are taken. -EBUSY: others keep
 * adding keys. -ECANCELED: see dir_claim_check(). (rename_dir.c)
 */
int move_keys(struct fs *fs, struct caller *who, const struct tree_move *tree);

#endif
