/*
 * revisit.h - makes the kernel find out what a name is now, by looking at it through the mount.
 *
 * While the kernel believes that a name belongs to a directory, it answers EISDIR to whoever wants
 * to write to it or delete it; if it believes in a file, ENOTDIR for everything below it. It does
 * so without asking the mount, and there is no safe notification for it: those that drop a name
 * wait for the lock of its directory, whose holder may be waiting for this very process. But
 * stat(2) asks, hears that the old inode is gone, and looks the name up again.
 *
 * A process of its own does that. A thread that waits for the mount of its own process would keep
 * that from ending: the descriptors whose closing ends the wait are closed only when all threads
 * have ended.
 */
#ifndef KVFS_FS_OPS_REVISIT_H
#define KVFS_FS_OPS_REVISIT_H

#include "common/base/buf.h"

struct revisit;

/* Starts the process. Call it before any thread is started, and before mounting. mountpoint:
 * absolute; borrowed. xattr: is read before each stat, see follow_relookup(). 0 or -errno. */
int revisit_new(const char *mountpoint, const char *xattr, struct revisit **out);
/* Has the name of a key looked at. Does not block. If too many wait already, or there is no memory,
 * the kernel believes the old name until its timeout ends. */
void revisit_add(struct revisit *r, struct span key);
/* The same, but waits until that is done, for a few seconds at most. */
void revisit_await(struct revisit *r, struct span key);
/* Ends the process, which may be waiting for the mount: so the mount must still answer or be gone.
 * Accepts NULL. */
void revisit_free(struct revisit *r);

#endif
