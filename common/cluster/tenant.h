/*
 * tenant.h - takes the tree of an exclusive mount, and renews its lease on a thread of its own
 * (docs/internals/exclusive.md). It controls the cluster's fence. One caller at a time.
 */
#ifndef KVFS_COMMON_CLUSTER_TENANT_H
#define KVFS_COMMON_CLUSTER_TENANT_H

#include "common/cluster/cluster.h"
#include "common/lock/manager.h"

struct tenant;

struct tenant_opts {
    struct cluster *cluster;         /* with is_exclusive; borrowed, as are the next three */
    struct lock_manager *locks;      /* whose locks end with the tenancy; may be NULL */
    struct lock_manager *tree_locks; /* with write-behind: losing its lease loses the tree */
    struct span tree;                /* empty, or it ends in '/' */
    uint32_t lease_ms, timeout_ms;
    bool is_standby;              /* it waits for a holder that is alive */
    uint64_t inherited_id;        /* tenant_id() of the mount's previous worker; 0: none */
    bool (*is_interrupted)(void); /* true ends tenant_take() */
    void (*lost)(void *arg);      /* on any thread but an I/O thread; the fence has ended */
    void *arg;
};

/* The steps of its life, in order. Those after tenant_id() accept NULL. */

int tenant_new(const struct tenant_opts *opts, struct tenant **out); /* 0 or -errno */
/*
 * Blocks until it has the tree. -EBUSY: a holder is alive; -EOPNOTSUPP: format 1; -EACCES; -EINTR;
 * or an error of the cluster, after which it may be called again.
 */
int tenant_take(struct tenant *t, struct err *why);
uint64_t tenant_id(const struct tenant *t);
/* Tells successors to wait rather than give up. Does not block. */
void tenant_close(struct tenant *t);
/* Ends the fence, and frees the tree for a successor. Waits briefly, or for a replay. */
void tenant_release(struct tenant *t);
/* Leaves a tree that was not released to the next worker. Call it before cluster_close(). */
void tenant_free(struct tenant *t);

#endif
