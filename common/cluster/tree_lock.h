/*
 * tree_lock.h - allows only one write-behind mount of a tree (docs/guide/writebehind.md).
 *
 * The mount takes an exclusive lock on the tree's prefix, and a shared lock on each prefix above.
 * These locks have their own manager and lease, so they are independent of file locks. If the lease
 * is revoked, a background thread makes the key cache refuse changes until the locks are regained.
 * On an exclusive mount the tenant watches the lease instead (tenant.h), and a loss ends the mount.
 */
#ifndef KVFS_COMMON_CLUSTER_TREE_LOCK_H
#define KVFS_COMMON_CLUSTER_TREE_LOCK_H

#include "common/cluster/cluster.h"

/* Every lock table must name a file's key. Tree locks use this key, which need not exist. */
#define TREE_LOCK_KEY ".kvfs-writebehind"

struct lock;
struct lock_manager;
struct tree_lock;

struct tree_lock_opts {
    struct cluster *cluster; /* must have a key cache; borrowed, as is tree */
    struct span tree;        /* a prefix that is empty or ends in '/' */
    uint32_t lease_ms;
    bool (*is_interrupted)(void); /* polled by tree_lock_take(), which gives up on true */
    /* These pass the lease from one worker to the next, which then need not await its expiry: */
    uint64_t inherited_lease;                 /* 0: none */
    void (*taken)(void *arg, uint64_t lease); /* reports the lease on any thread; may be NULL */
    void *arg;
};

/* Call these functions in order. Those after tree_lock_take() accept NULL. */
int tree_lock_new(const struct tree_lock_opts *opts, struct tree_lock **out); /* 0 or -ENOMEM */
struct lock_manager *tree_lock_manager(struct tree_lock *tl);                 /* borrowed */
/*
 * Takes the lock, and replays the journals of earlier holders. Blocks while another holder is
 * closing or may be dead. -EBUSY: another holder is alive; -EINTR.
 */
int tree_lock_take(struct tree_lock *tl, struct err *why);
/*
 * Marks the lock as closing, so that other mounts wait rather than fail. Call this only once. Does
 * not block.
 */
void tree_lock_close(struct tree_lock *tl);
/* Interrupts a running or future tree_lock_take(). Any thread; does not block. */
void tree_lock_interrupt(struct tree_lock *tl);
/* Stops watching the lock, and leaves it to the next worker. */
void tree_lock_leave(struct tree_lock *tl);
/* Releases the lock, as the alternative to tree_lock_leave(). Blocks briefly. */
void tree_lock_release(struct tree_lock *tl);
/* Stops the lock manager. Call this from cluster_opts.guest_stop, which also describes idle(). */
void tree_lock_stop(struct tree_lock *tl, void (*idle)(void *arg), void *arg);
void tree_lock_free(struct tree_lock *tl);

/*
 * Visits the locks of the write-behind mounts that overlap with a tree. A mount of `prefix` holds
 * LOCK_EXCLUSIVE, and a mount below `prefix` holds LOCK_SHARED. Blocks. Returns 0, an error of the
 * cluster, or the first result of visit() other than 0.
 */
typedef int tree_lock_visit_fn(void *arg, struct span prefix, const struct lock *holder);
int tree_locks_visit(struct cluster *c, struct span tree, uint32_t timeout_ms,
                     tree_lock_visit_fn *visit, void *arg);

#endif
