/*
 * dir_moves.h - keeps calls out of a directory while this mount moves it.
 *
 * The kernel lets programs go on in a directory while it is renamed. Files that they make or store
 * there meanwhile would land under the old name, behind the back of the call that moves the keys,
 * and keys that have already moved would not be found.
 *
 * So a call that looks up, makes or removes a name first *enters* the directory. A call that moves
 * a directory waits until nobody is in it any more, and lets nobody enter until it has moved.
 *
 * This cannot deadlock. Calls that are in a directory do not wait for another one, except those
 * that move a directory: they wait for the calls that are in it. A directory never moves into
 * itself, and the kernel lets only one at a time change its parent, so two moves cannot wait for
 * each other.
 */
#ifndef KVFS_FS_BASE_DIR_MOVES_H
#define KVFS_FS_BASE_DIR_MOVES_H

#include <pthread.h>
#include <stdatomic.h>

#include "common/base/buf.h"
#include "common/base/list.h"
#include "fs/base/caller.h"

struct dir_moves {
    _Atomic unsigned n;   /* moves that have begun and not ended */
    pthread_mutex_t lock; /* all below */
    pthread_cond_t changed;
    struct list moves, uses;
    uint64_t n_ended; /* moves that have ended */
};

struct dir_move {
    struct list link;
    struct span from; /* the directory's prefix */
    bool alone;       /* nobody is in it any more: the keys may move */
};

struct dir_use {
    struct list link;
    struct span prefix;
};

void dir_moves_init(struct dir_moves *d);
void dir_moves_fini(struct dir_moves *d); /* no move may be under way */

/*
 * Begins to move a directory: from now on nobody can enter it, or what is below it. Waits until all
 * calls that are in there have left. m and `from` are borrowed until dir_moves_end(). -EINTR: the
 * move has not begun.
 */
int dir_moves_begin(struct dir_moves *d, struct caller *who, struct dir_move *m, struct span from);
void dir_moves_end(struct dir_moves *d, struct dir_move *m);

/* True if the key lies in a directory whose keys are moving. Never blocks; cheap if none is. */
bool dir_moves_has(struct dir_moves *d, struct span key);

/* Returns how many moves have ended. Ask before you read the prefix of the directory to enter. */
uint64_t dir_moves_ended(struct dir_moves *d);
/*
 * Enters both directories, or neither; b may be NULL. The caller has set their prefixes, which are
 * borrowed, and read n_ended before them. LOOK_AGAIN: a directory has moved since.
 * -EBUSY: one of the two is being moved. Never blocks.
 */
int dir_moves_enter(struct dir_moves *d, uint64_t n_ended, struct dir_use *a, struct dir_use *b);
void dir_moves_leave(struct dir_moves *d, struct dir_use *u); /* only one that was entered */
/* Waits a moment for a move to end, unless one has since n_ended was read. Returns soon in any
 * case, so that the caller notices when it is told to stop. */
void dir_moves_wait_step(struct dir_moves *d, uint64_t n_ended);

#endif
