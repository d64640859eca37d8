/*
 * backup_cache.h - a node's copy of the table of off-site backups, for /status and /metrics, which
 * never wait for a quorum. The copy outlasts an outage, but not a restart.
 */
#ifndef KVFS_NODE_UPKEEP_BACKUP_CACHE_H
#define KVFS_NODE_UPKEEP_BACKUP_CACHE_H

#include "common/base/bg_task.h"
#include "common/cluster/backup_report.h"
#include "node/replica/replica.h"

struct backup_cache;

struct backup_cache *backup_cache_new(struct clock *clock); /* NULL: out of memory */
void backup_cache_free(struct backup_cache *c);
/* A step of the task that refreshes the copy. Blocks. */
int backup_cache_step(struct backup_cache *c, struct replica *replica, struct cluster *cluster,
                      struct waiter *waiter, struct bg_step *step);
/*
 * False if the table has not been read yet. Otherwise *out borrows from *bytes, which needs
 * value_fini(). Any thread; does not block.
 */
bool backup_cache_get(struct backup_cache *c, struct value *bytes, struct backup_table *out);

#endif
