/*
 * forecast.h - whether the result of a snapshot's restore fits the quotas.
 *
 * A restore changes keys in the order of their names, so it may need more room on its way than at
 * its end. It is therefore checked once, by its net growth, and its writes are then exempt.
 */
#ifndef KVFS_CTL_SNAPSHOT_FORECAST_H
#define KVFS_CTL_SNAPSHOT_FORECAST_H

#include "common/proto/usage/usage_table.h"
#include "ctl/snapshot/differences.h"

/* {0} knows no quotas. */
struct forecast {
    struct usage_table quotas;
    struct usage *growth;                      /* by quota */
    struct link_table live_files, saved_files; /* linked files whose bytes were counted */
};

/* Asks a node for the quotas. Blocks. If that fails, the replicas will check each write. */
void forecast_init(struct forecast *f, struct cluster *cluster, struct span prefix);
void forecast_fini(struct forecast *f);
static inline bool forecast_has_quotas(const struct forecast *f)
{
    return f->quotas.n > 0;
}

/*
 * Sets *out to what a name counts for; row may be NULL. The bytes of a linked file count at its
 * first name, which `counted` remembers. 0 or -errno.
 */
int forecast_measure(struct link_table *counted, struct span name, const struct cut_row *row,
                     struct usage *out);
int forecast_add(struct forecast *f, const struct name_pair *p); /* each pair once; 0 or -errno */
int forecast_check(const struct forecast *f, struct err *err);   /* 0 or -EDQUOT */

#endif
