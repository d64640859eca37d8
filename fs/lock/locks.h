/*
 * locks.h - flock and fcntl locks of a mount (docs/guide/locks.md): joins the lock manager to open
 * files and processes. No FUSE types. Any thread may call; functions that take a caller may block.
 */
#ifndef KVFS_FS_LOCK_LOCKS_H
#define KVFS_FS_LOCK_LOCKS_H

#include "common/lock/manager.h"
#include "fs/vfs/opened.h"

struct locks;

struct locks_opts {
    struct fs *fs; /* borrowed, as are the next two */
    struct callers *callers;
    struct client *client; /* of the cluster's guest thread */
    uint32_t lease_ms;
    const char *mountpoint; /* borrowed; with the option restart, it identifies earlier workers */
};

/* The steps of its life, in order. All but the first accept NULL. */
int locks_new(const struct locks_opts *opts, struct locks **out);
/* Ends all calls and releases all locks, after dirty data was stored. Waits briefly. */
void locks_drain(struct locks *ls);
/* On the guest thread, as cluster_opts.guest_stop. */
void locks_stop(struct locks *ls, void (*idle)(void *arg), void *arg);
void locks_free(struct locks *ls);

/* A call that takes a lock. The caller sets the first part and zeroes the rest. */
struct lock_call {
    struct caller who;
    struct handle *handle;
    struct lock lock; /* owner, range, type and LOCK_FLOCK */
    bool wait;
    void (*done)(struct lock_call *call, int err);

    struct locks *locks;
    struct lock_request request;
    struct loop_job job;
    int err, flush_err;
};

/*
 * Calls done() once, at once or from another thread; waiting for the lock occupies no thread.
 * -EBUSY: a conflict. -ENOLCK: the owner has lost its locks. -ENOBUFS: the file has too many.
 * -EXDEV: it is the shared memory of a database that another mount has open.
 */
void locks_acquire(struct locks *ls, struct lock_call *call);
/* Ends the wait with -EINTR. Does not call done() itself. */
void locks_interrupt(struct locks *ls, struct lock_call *call);
/* Replaces *l by a conflicting lock, or sets its type to LOCK_NONE. */
int locks_test(struct locks *ls, struct caller *who, struct handle *h, struct lock *l);
/*
 * An error means that guarded data was not stored. The owner gives up the range all the same,
 * except with -ENOBUFS: no thread could be started to collect its writes to mapped memory.
 */
int locks_release(struct locks *ls, struct caller *who, struct handle *h, const struct lock *range);

/* The rest accept NULL for ls, which is a mount with local_lock. */

/*
 * `owner` has closed a descriptor of h, whose flush gave flush_err; or the last one is closed. Both
 * as locks_release().
 */
int locks_on_close(struct locks *ls, struct caller *who, struct handle *h, uint64_t owner,
                   int flush_err);
int locks_on_last_close(struct locks *ls, struct caller *who, struct handle *h);
/* True if a close by `owner` would release a lock. Does not block. */
bool locks_has_owner(struct locks *ls, struct handle *h, uint64_t owner);
/* Notes in *who the locks that guard a change, which is made through h unless that is NULL. */
void locks_guard(struct locks *ls, struct caller *who, const struct handle *h);
/* -ENOLCK: a lock is lost that was taken through h, or whose data in that file was discarded. */
int locks_check(struct locks *ls, const struct handle *h);
struct lock_manager *locks_manager(struct locks *ls); /* borrowed; NULL if ls is */
/* Appends the text of .kvfs/locks. Blocks for a few seconds at most. */
void locks_report(void *locks, bool shows_names, struct buf *out);
/* True if done() has returned for every call of locks_acquire(). */
bool locks_are_idle(const struct locks *ls);
/* For a hand-over, while no call is under way. False: a release still awaits its data. */
bool locks_export(struct locks *ls, struct buf *out);
/* Restores the holders. Without an export, they have lost their locks. -EBADMSG, -ENOMEM. */
int locks_restore(struct locks *ls, struct open_table *opened, struct span exported);

#endif
