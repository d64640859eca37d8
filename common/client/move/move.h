/*
 * move.h - moves a directory: its marker and all keys below it (docs/internals/names.md, Moving a
 * directory). These are operations like those of core.h. Their arguments are borrowed until
 * done(). They have no deadline, but each of their steps has the client's timeout.
 *
 *   move.c     the steps of a move, for the mover and for whoever completes it
 *   drain.c    renames the keys
 *   stand_in.c   gives markers back to the keys that have to stay
 *   successor.c  gives the old name to a file
 *   survey.c   finds out how far a move has come
 *   await.c    waits for a move, and takes it over if it is abandoned
 *   check.c    does so for many directories (check.h)
 *   list.c     a listing that does so
 */
#ifndef KVFS_COMMON_CLIENT_MOVE_MOVE_H
#define KVFS_COMMON_CLIENT_MOVE_MOVE_H

#include "common/client/names/move_check.h"
#include "common/client/names/names.h"

/* A move whose claim stays unchanged for this long is taken over. */
#define MOVE_ABANDONED_US 2000000U

/* What has the directory's old name afterwards. */
enum successor {
    SUCCESSOR_NONE,
    SUCCESSOR_MARKER,   /* move_args.leaves, which is the marker of the empty target */
    SUCCESSOR_FILE,     /* the file that has the new name */
    SUCCESSOR_WHITEOUT, /* move_args.leaves, which is a new empty file */
};

struct move_args {
    struct span from, to;   /* keys of markers; `to` is not below `from` */
    uint64_t number;        /* that the source must have; 0: any */
    uint64_t parent_number; /* likewise, for the directory that it moves into */
    bool noreplace;
    enum successor successor;
    const struct record *leaves;
    int64_t ctime_ns; /* of the moved directory */
    enum deferral deferral;
    bool exempt;          /* as in write_args */
    struct authorship by; /* as in a draft */
    /* These run on the client's thread, and may be NULL. */
    int (*may_commit)(void *ctx); /* an error ends the move with nothing moved */
    void (*wrote)(void *ctx, struct span key, const struct write_result *res);
    void *ctx;
};
/*
 * -ENOENT: there is no such source marker, or parent. -EEXIST, -ENOTEMPTY: the target exists.
 * -ENAMETOOLONG. -EBUSY: other moves kept getting in the way. After an error of the cluster or a
 * cancel, others complete or undo the move. -ENOTEMPTY may also mean that a client which ignores
 * moves has taken some new names meanwhile; those keys stay under the old one, with their rights.
 */
struct op *client_move(struct client *c, const struct move_args *args, op_done_fn *done, void *arg);

struct await_args {
    struct span key; /* of a marker */
    enum await_role role;
};
/* Ends once no move leads from or to the directory. Waits for as long as one advances. */
struct op *client_await_move(struct client *c, const struct await_args *args, op_done_fn *done,
                             void *arg);

#endif
