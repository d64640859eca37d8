/*
 * tenancies.h - reads and writes *tenancies*, the records that say which exclusive mount holds a
 * tree. A tree is a key prefix that is empty or ends in '/'.
 *
 * Every call blocks, and returns 0, or -errno with the reason in t->why.
 */
#ifndef KVFS_COMMON_CLUSTER_TENANCIES_H
#define KVFS_COMMON_CLUSTER_TENANCIES_H

#include "common/cluster/cluster.h"
#include "common/lock/tenancy.h"

/* The context for one thread's calls. */
struct tenancies {
    struct cluster *cluster; /* borrowed, as is waiter, which may be NULL */
    struct waiter *waiter;
    uint32_t timeout_ms; /* of each request */
    struct err why;
};

struct stored_tenancy {
    struct tenancy tenancy;
    uint64_t seq; /* changes with each renewal */
};

/* -ENOENT: the tree has no tenancy. */
int tenancies_read(struct tenancies *t, struct span tree, struct stored_tenancy *out);
/* Visits the tenancies at, above and below the tree. Stops when visit() returns other than 0. */
typedef int tenancy_visit_fn(void *arg, struct span tree, const struct stored_tenancy *found);
int tenancies_visit(struct tenancies *t, struct span tree, tenancy_visit_fn *visit, void *arg);

/* Stores the caller's tenancy. -ESTALE: another mount holds the tree, or `own` is revoked. */
int tenancies_begin(struct tenancies *t, struct span tree, const struct tenancy *own);
/* Renews the tenancy and the lease of its tree lock. -ESTALE: either has been revoked. */
int tenancies_renew(struct tenancies *t, struct span tree, const struct tenancy *own);
/*
 * Deletes the tenancy. With write-behind, first settles the journal and ends the tree lock. The
 * caller must have ended its fence.
 */
int tenancies_release(struct tenancies *t, struct span tree, const struct tenancy *own);

/* Releases an expired tenancy and its file locks. -ESTALE: the tenancy has changed since `read`. */
int tenancies_revoke(struct tenancies *t, struct span tree, const struct stored_tenancy *read);
/*
 * Gives a tenancy a new id, also in *holder, so that the holder's renewals fail. The tenancy then
 * expires as usual. -ESTALE: the tree has another holder, or none.
 */
int tenancies_evict(struct tenancies *t, struct span tree, struct tenancy *holder);

#endif
