/*
 * tenant.h - takes the tree of an exclusive mount, and renews the lease on a background thread
 * (docs/internals/exclusive.md). The tenant controls the cluster's fence. One caller at a time.
 */
#ifndef KVFS_COMMON_CLUSTER_TENANT_H
#define KVFS_COMMON_CLUSTER_TENANT_H

#include "common/cluster/cluster.h"
#include "common/lock/manager.h"

struct tenant;

struct tenant_opts {
    struct cluster *cluster;         /* opened with is_fenced; borrowed, as are the next three */
    struct lock_manager *locks;      /* the file locks, which end with the tenancy; may be NULL */
    struct lock_manager *tree_locks; /* for write-behind; the tree is lost with this lease */
    struct span tree;                /* a prefix that is empty or ends in '/' */
    uint32_t lease_ms, timeout_ms;
    bool is_standby;              /* wait for a live holder instead of failing */
    uint64_t inherited_id;        /* tenant_id() of the mount's previous worker; 0: none */
    bool (*is_interrupted)(void); /* polled by tenant_take(), which gives up on true */
    /* Called when the tree is lost, after the fence has ended. Never runs on an I/O thread. */
    void (*lost)(void *arg);
    void *arg;
};

/* Call these functions in order. Those after tenant_id() accept NULL. */

int tenant_new(const struct tenant_opts *opts, struct tenant **out); /* 0 or -errno */
/*
 * Blocks until the mount holds the tree. -EBUSY: another holder is alive; -EACCES; -EINTR; or
 * an error of the cluster, after which the caller may retry.
 */
int tenant_take(struct tenant *t, struct err *why);
uint64_t tenant_id(const struct tenant *t);
/* Marks the tenancy as closing, so that other mounts wait rather than fail. Does not block. */
void tenant_close(struct tenant *t);
/* Ends the fence and frees the tree. Blocks briefly, or for as long as a journal's replay takes. */
void tenant_release(struct tenant *t);
/* Must precede cluster_close(). An unreleased tenancy remains for the mount's next worker. */
void tenant_free(struct tenant *t);

#endif
