/*
 * ages.h - what entries take, by their age. Entries sort by name, so only such a histogram can
 * tell which are the oldest. Its scale is logarithmic, and its size fixed. Pure.
 */
#ifndef KVFS_NODE_REPLICA_TRASH_AGES_H
#define KVFS_NODE_REPLICA_TRASH_AGES_H

#include "common/proto/trash/entry.h"

/* What some entries take at most: nothing is shared or compressed. */
struct bulk {
    uint64_t n, record_len;
    uint64_t flat_len, tree_len; /* of their contents; the second in whole blocks */
};

struct bulk bulk_of(struct span key, const struct record *rec); /* {0} for an absent one */
struct bulk bulk_plus(struct bulk a, struct bulk b);
struct bulk bulk_minus(struct bulk a, struct bulk b); /* stops at 0 */

static inline uint64_t bulk_contents_len(struct bulk b)
{
    return b.flat_len + b.tree_len;
}

static inline uint64_t bulk_len(struct bulk b)
{
    return b.record_len + bulk_contents_len(b);
}

#define AGES_PER_DOUBLING 16U
#define AGES_N_BUCKETS (44 * AGES_PER_DOUBLING) /* of milliseconds: for all dates since 1970 */

/* Starts as {0}, with now_us set. */
struct ages {
    uint64_t now_us;
    struct bulk total;
    uint64_t n_postdated; /* of the total: dated now_us or later, and in no bucket */
    uint64_t oldest_us;   /* unless the total is zero */
    struct age_bucket {
        struct bulk bulk;
        uint64_t newest_us;
    } buckets[AGES_N_BUCKETS]; /* the youngest first */
};

void ages_add(struct ages *a, uint64_t time_us, struct bulk bulk);

struct excess {
    uint64_t n, len;     /* so many entries must go, and so many bytes */
    bool spares_authors; /* no entry is to go for its bytes once none has contents */
};
/*
 * Returns the lowest horizon that removes the excess, or as much of it as one can. To make a walk
 * worthwhile, it removes at least an eighth. 0: there is nothing to remove.
 */
uint64_t ages_choose_horizon(const struct ages *a, struct excess excess);

#endif
