/*
 * estimate.h - the usage of each quota, as one mount estimates it. Pure; not thread-safe.
 *
 * A node's report lags, and nothing tells which of the mount's recent changes it includes. The
 * mount therefore counts its own changes at once, and a report only bounds the result:
 *
 *     reported - recently freed - being committed  <=  used  <=  reported + recently added
 *
 * That is exact for a single writer, whatever the lag. Other clients' changes show once they exceed
 * those margins, and in full when the mount's own changes have aged.
 */
#ifndef KVFS_FS_SPACE_ESTIMATE_H
#define KVFS_FS_SPACE_ESTIMATE_H

#include "common/proto/usage/usage_table.h"

/* A change of the usage below `key`. If it moves data, quotas that enclose `from` are left out. */
struct usage_change {
    struct span key, from;
    struct usage amount;
};

/* What open files will add when they are committed. */
struct pending_usage {
    struct usage dirty;
    struct usage committing; /* the part of `dirty` that a report may include already */
};

/* {0} has no quotas. */
struct estimate {
    struct usage_table quotas; /* `used` is the estimate, without what is pending */
    struct account *accounts;  /* by row */
};

void estimate_fini(struct estimate *e);

/* Returns the quota after `inner` (NULL: the innermost) that the change affects, or NULL. */
struct usage_row *estimate_next(const struct estimate *e, const struct usage_change *change,
                                const struct usage_row *inner);
/* Returns a copy of the quota whose usage includes what is pending. */
struct usage_row estimate_total(const struct estimate *e, const struct usage_row *quota);

void estimate_add_change(struct estimate *e, const struct usage_change *change, uint64_t now_us);
/* The amounts may be negative, to take back what was added. */
void estimate_add_pending(struct estimate *e, struct span key, struct pending_usage more);

/*
 * A report replaces an estimate in three steps: estimate_init(), estimate_add_pending() for each
 * open file, and estimate_inherit(). The first takes *report, unless it returns -ENOMEM.
 */
int estimate_init(struct estimate *e, struct usage_table *report);

struct report_coverage {
    uint64_t until_us;  /* the report includes the mount's changes before this time */
    bool is_counted;    /* false: the node is still counting, so its figures may be too low */
    bool is_all_stored; /* no change was waiting in the write-behind queue */
};
void estimate_inherit(struct estimate *e, const struct estimate *old, struct report_coverage c);

#endif
