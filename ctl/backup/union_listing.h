/*
 * union_listing.h - lists keys without a quorum, by merging what single nodes have. The newest
 * version wins, whether or not it was chosen. All calls block, and return 0 or -errno with a text
 * in err.
 */
#ifndef KVFS_CTL_BACKUP_UNION_LISTING_H
#define KVFS_CTL_BACKUP_UNION_LISTING_H

#include "ctl/base/connection.h"

struct union_listing;

/* Opens ctl->cluster, and finds the nodes that respond and vote. -EHOSTDOWN: there is none. */
int union_listing_open(struct ctl *ctl, struct union_listing **out, struct err *err);
void union_listing_free(struct union_listing *s); /* accepts NULL */

/*
 * Like cluster_list(), for a prefix and start_after, but with tombstones. A node that fails is left
 * out from then on, with a warning, unless it is the last.
 */
int union_listing_page(struct union_listing *s, const struct list_args *args,
                       struct list_result *out);
/* True if the nodes that were listed include a replica of every key. */
bool union_listing_is_complete(const struct union_listing *s);
bool union_listing_covers(const struct union_listing *s, struct span key); /* the same for one */

#endif
