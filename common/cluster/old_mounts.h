/*
 * old_mounts.h - Only for 0.11.0: keeps its write-behind mounts and ours out of each other's trees.
 *
 * Such a mount knows no delegations. It locks all of its tree's prefix, and shares a lock on each
 * prefix above. Ours do the same with one random byte, so they conflict with it alone. The locks
 * have their own manager and lease.
 */
#ifndef KVFS_COMMON_CLUSTER_OLD_MOUNTS_H
#define KVFS_COMMON_CLUSTER_OLD_MOUNTS_H

#include "common/cluster/cluster.h"
#include "common/lock/manager.h"

/* Every lock table must name a file's key. These locks use this key, which need not exist. */
#define TREE_LOCK_KEY ".kvfs-writebehind"

struct old_mounts_bar;

struct old_mounts_opts {
    struct cluster *cluster; /* borrowed, as is tree */
    struct span tree;        /* a prefix that is empty or ends in '/' */
    uint32_t lease_ms;
    uint64_t inherited_lease;     /* of the previous worker; 0: none */
    bool (*is_interrupted)(void); /* polled by old_mounts_bar(), which gives up on true */
};

/* Call these in order. 0 or -ENOMEM. */
int old_mounts_new(const struct old_mounts_opts *opts, struct old_mounts_bar **out);
struct lock_manager *old_mounts_manager(struct old_mounts_bar *b); /* borrowed */
/* Blocks while an old mount is closing or may be dead. -EBUSY: one is alive; -ENOLCK, -EINTR. */
int old_mounts_bar(struct old_mounts_bar *b, struct err *why);
/* These accept NULL. */
void old_mounts_interrupt(struct old_mounts_bar *b); /* any thread; does not block */
void old_mounts_admit(struct old_mounts_bar *b);     /* blocks briefly */
/* Call this from cluster_opts.guest_stop, which also describes idle(). */
void old_mounts_stop(struct old_mounts_bar *b, void (*idle)(void *arg), void *arg);
void old_mounts_free(struct old_mounts_bar *b);

/*
 * Visits the locks of the write-behind mounts that overlap with a tree. A mount of `prefix` holds
 * LOCK_EXCLUSIVE, and a mount below `prefix` holds LOCK_SHARED. Blocks. Returns 0, an error of the
 * cluster, or the first result of visit() other than 0.
 */
typedef int tree_lock_visit_fn(void *arg, struct span prefix, const struct lock *holder);
int tree_locks_visit(struct cluster *c, struct span tree, uint32_t timeout_ms,
                     tree_lock_visit_fn *visit, void *arg);

static inline bool tree_lock_is_of_old_mount(const struct lock *l)
{
    return l->start != l->end;
}

#endif
