/*
 * forecast.h - whether a plan fits the quotas, and which of its writes they may refuse.
 *
 * Keys change in the order of their names, so a plan may need more room on its way than at its end.
 * The replicas therefore check its writes only up to its net growth. The later ones are exempt,
 * since the plan's own deletions make room for them.
 */
#ifndef KVFS_CTL_WRITE_FORECAST_H
#define KVFS_CTL_WRITE_FORECAST_H

#include "common/cluster/cluster.h"
#include "common/proto/usage/usage_table.h"

/* {0} knows no quotas. */
struct forecast {
    struct usage_table quotas;
    struct usage *growth; /* by quota: what the plan adds, less what has been taken of that */
    bool is_taken;        /* of some quota, in full */
};

/* Asks a node for the quotas. Blocks. If that fails, the replicas will check each write. */
void forecast_init(struct forecast *f, struct cluster *cluster, struct span prefix);
void forecast_fini(struct forecast *f);
void forecast_add(struct forecast *f, struct span key, struct usage growth);
int forecast_check(const struct forecast *f, struct err *err); /* 0 or -EDQUOT */
/* Call for each planned write as it begins. True: it is exempt, as in write_args. */
bool forecast_take(struct forecast *f, struct span key, struct usage growth);

#endif
