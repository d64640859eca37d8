/*
 * set_aside.h - moves a damaged store out of the way, with the reason, and never deletes it:
 * DIR/damaged-20260102T030405Z/ gets the store that was in DIR, and a file REASON.
 *
 * That directory is below DIR, not beside it, because DIR may be a mount point or a link, or stand
 * where only root may create names. The lock of DIR is held throughout.
 *
 * It takes two steps. A note, DIR/damaged, says that the store in DIR is damaged; while it is there
 * nobody opens the store. The next process that opens DIR moves the store, and the note last, so
 * that a move cut short by a crash is completed at the next start.
 *
 * A machine whose memory or disk keeps flipping bits must not fill its disk with damaged stores. So
 * none is set aside within SET_ASIDE_EVERY_S of the last one, nor while there are SET_ASIDE_MAX.
 */
#ifndef KVFS_NODE_STORE_SET_ASIDE_H
#define KVFS_NODE_STORE_SET_ASIDE_H

#include <stdbool.h>

#include "common/base/err.h"

#define SET_ASIDE_EVERY_S 600
#define SET_ASIDE_MAX 3u

/*
 * Call before the store is opened if no other node has what is in it: then it stays where it is,
 * whatever happens. Without it, all its keys would be "not found".
 */
void set_aside_forbid(void);
/*
 * Overrides that from now on, durably: the replication factor has left cluster.json, and a damaged
 * store could not tell it. 0 or -errno.
 */
int set_aside_mark(const char *dir, bool only_copy);
bool set_aside_has_copies(const char *dir); /* true only if it was marked so */
/*
 * Writes the note, durably. -EBADMSG: it was forbidden, or one of the two limits forbids it; err
 * says which, and how to go on. Else the error of the call that failed.
 */
int set_aside_note(const char *dir, const char *why, struct err *err);
/* Moves the store in dir aside, if there is a note. The caller holds the lock of dir. */
int set_aside_noted(const char *dir, struct err *err);
/* -EINVAL if dir is itself a store that was set aside. */
int set_aside_refuse(const char *dir, struct err *err);
/* True if a store was set aside in dir, and is still there. */
bool set_aside_before(const char *dir);

#endif
