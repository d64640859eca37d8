/*
 * tree_lock.h - makes a write-behind mount the only one of its tree (docs/guide/writebehind.md).
 *
 * It locks the tree's prefix exclusively, and each prefix above it shared. It has its own lock
 * manager and lease, so it neither needs nor affects the locks of files. A thread notices when the
 * lease was revoked, and has the cluster's key cache refuse changes until it has the lock again.
 * On an exclusive mount the tenant watches the lease instead (tenant.h), and its loss is final.
 */
#ifndef KVFS_COMMON_CLUSTER_TREE_LOCK_H
#define KVFS_COMMON_CLUSTER_TREE_LOCK_H

#include "common/cluster/cluster.h"

/* A lock table must name a file. Those of trees name this one, which need not exist. */
#define TREE_LOCK_KEY ".kvfs-writebehind"

struct lock;
struct lock_manager;
struct tree_lock;

struct tree_lock_opts {
    struct cluster *cluster; /* with a key cache; borrowed, as is tree */
    struct span tree;        /* empty, or it ends in '/' */
    uint32_t lease_ms;
    bool (*is_interrupted)(void); /* true ends the wait of tree_lock_take() */
    /* For the mount's next worker, which need not wait for the lease to expire: */
    uint64_t inherited_lease;                 /* 0: none */
    void (*taken)(void *arg, uint64_t lease); /* may be NULL; any thread */
    void *arg;
};

/* The steps of its life, in order. Those after tree_lock_take() accept NULL. */
int tree_lock_new(const struct tree_lock_opts *opts, struct tree_lock **out); /* 0 or -ENOMEM */
struct lock_manager *tree_lock_manager(struct tree_lock *tl);                 /* borrowed */
/*
 * Takes the lock, and replays what earlier holders have committed. Blocks while a holder is
 * closing, or may be dead. -EBUSY: one is at work; -EOPNOTSUPP: the cluster cannot replay; -EINTR.
 */
int tree_lock_take(struct tree_lock *tl, struct err *why);
/* Tells successors to wait rather than give up. Call it once. Does not block. */
void tree_lock_close(struct tree_lock *tl);
/* Ends tree_lock_take(), now or later. Any thread; does not block. */
void tree_lock_interrupt(struct tree_lock *tl);
/* Stops watching the lock, and leaves it to the next worker. */
void tree_lock_leave(struct tree_lock *tl);
/* Releases the lock instead. Waits briefly. */
void tree_lock_release(struct tree_lock *tl);
/* On the guest thread, as cluster_opts.guest_stop. */
void tree_lock_stop(struct tree_lock *tl, void (*idle)(void *arg), void *arg);
void tree_lock_free(struct tree_lock *tl);

/*
 * Visits the locks of the write-behind mounts that overlap with a tree. A LOCK_EXCLUSIVE is that of
 * a mount of `prefix`, and a LOCK_SHARED that of one below. Blocks. Returns 0, an error of the
 * cluster, or the first result of visit() other than 0.
 */
typedef int tree_lock_visit_fn(void *arg, struct span prefix, const struct lock *holder);
int tree_locks_visit(struct cluster *c, struct span tree, uint32_t timeout_ms,
                     tree_lock_visit_fn *visit, void *arg);

#endif
