/*
 * tenancies.h - reads and writes the tenancies of trees. A tree is empty, or ends in '/'.
 * Every call blocks, and returns 0 or -errno with t->why.
 */
#ifndef KVFS_COMMON_CLUSTER_TENANCIES_H
#define KVFS_COMMON_CLUSTER_TENANCIES_H

#include "common/cluster/cluster.h"
#include "common/lock/tenancy.h"

/* One thread's access to them. */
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

/* -ENOENT: the tree has none. */
int tenancies_read(struct tenancies *t, struct span tree, struct stored_tenancy *out);
/* Visits those of the tree, and of all above and below it. Stops at a result other than 0. */
typedef int tenancy_visit_fn(void *arg, struct span tree, const struct stored_tenancy *found);
int tenancies_visit(struct tenancies *t, struct span tree, tenancy_visit_fn *visit, void *arg);

/* For a holder. -ESTALE: the tree belongs to another mount, or `own` has been revoked. */
int tenancies_begin(struct tenancies *t, struct span tree, const struct tenancy *own);
/* Also renews the lease of the tree lock. -ESTALE if that has been revoked. */
int tenancies_renew(struct tenancies *t, struct span tree, const struct tenancy *own);
/* With write-behind, also settles the journal and ends the tree lock. End the fence first. */
int tenancies_release(struct tenancies *t, struct span tree, const struct tenancy *own);

/* Releases an expired tenancy, and ends its file locks. -ESTALE: it has changed since `read`. */
int tenancies_revoke(struct tenancies *t, struct span tree, const struct stored_tenancy *read);
/*
 * Gives a tenancy a new id, also in *holder, so that its mount cannot renew it. It then expires as
 * usual. -ESTALE: the tree has another holder, or none.
 */
int tenancies_evict(struct tenancies *t, struct span tree, struct tenancy *holder);

#endif
