/*
 * salvage.h - lists keys without a quorum, by merging what single nodes have. The newest version
 * wins, whether or not it was chosen. All calls block, and return 0 or -errno with a text in err.
 */
#ifndef KVFS_CTL_BACKUP_SALVAGE_H
#define KVFS_CTL_BACKUP_SALVAGE_H

#include "ctl/base/connection.h"

struct salvage;

/* Opens ctl->cluster, and finds the nodes that respond and vote. -EHOSTDOWN: there is none. */
int salvage_open(struct ctl *ctl, struct salvage **out, struct err *err);
void salvage_free(struct salvage *s); /* accepts NULL */

/*
 * Like cluster_list(), for a prefix and start_after, but with tombstones. A node that fails is left
 * out from then on, with a warning, unless it is the last.
 */
int salvage_list(struct salvage *s, const struct list_args *args, struct list_result *out);
/* True if the nodes that were listed include a replica of every key. */
bool salvage_is_complete(const struct salvage *s);

#endif
