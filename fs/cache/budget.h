/*
 * budget.h - bounds the number of inodes, and estimates what the cached ones are worth.
 *
 * An inode lives until the kernel forgets it. So the mount offers the kernel the least recently
 * used ones for pruning. The kernel treats them as it would under memory pressure: it keeps those
 * that are open, mounted on, watched or a working directory, and sends FORGET for the others.
 *
 * Inodes that were only listed go first, so that a scan of names does not evict the working set.
 *
 * Any thread may call; nothing here blocks.
 *
 * Kernels without FUSE_NOTIFY_PRUNE have no safe substitute: expiring a name frees nothing, and
 * invalidating it detaches the mounts on it.
 */
#ifndef KVFS_FS_CACHE_BUDGET_H
#define KVFS_FS_CACHE_BUDGET_H

#include <stddef.h>
#include <stdint.h>

#include "common/base/list.h"

struct inode_table;

#define BUDGET_MIN_INODES 100U
/* How long a listed inode may wait for its first use, and an offered one for its FORGET. */
#define BUDGET_GRACE_US 10000000U

enum budget_queue {
    QUEUE_LISTED,  /* no request has used the inode since a listing created it */
    QUEUE_USED,    /* ordered by the time of their last request */
    QUEUE_OFFERED, /* offered to the kernel for pruning; not counted against the budget */
    N_QUEUES,
};

/* An inode's place in the budget. The inode table's lock guards it. */
struct budget_entry {
    struct list link;
    uint64_t since_us; /* when it was listed or offered; monotonic */
    enum budget_queue queue;
    uint32_t period; /* budget.period when the inode last earned a credit */
};

/* The budget of an inode table, guarded by the same lock. */
struct budget {
    size_t max;
    struct list queues[N_QUEUES]; /* oldest first */
    size_t lengths[N_QUEUES];
    bool is_pruning;  /* budget_take_victims() is due now, and has not yet returned 0 */
    uint64_t wake_us; /* when the next pruning is due; UINT64_MAX: never */
    uint64_t n_offered;
    uint32_t credit, period; /* see budget_spend_credit(), each call of which ends a period */
};

void budget_set_max(struct inode_table *t, size_t n_inodes);
/* True if the table is well over its budget: the kernel is slow to prune, or cannot. */
bool budget_is_exhausted(struct inode_table *t);
/*
 * Stores the ids of up to `max` inodes that the kernel should prune, and returns their number.
 * After kernel_ops.wake_pruner(), call it until it returns 0.
 */
size_t budget_take_victims(struct inode_table *t, uint64_t now_us, uint64_t *ids, size_t max);
uint64_t budget_n_offered(struct inode_table *t); /* since the start */

/*
 * For a caller that can either drop the cache, or pay as much as `price` lookups to keep it. Each
 * inode that is used between two calls earns one credit. False: too little is left, so drop it.
 */
bool budget_spend_credit(struct inode_table *t, uint32_t price);
void budget_clear_credit(struct inode_table *t); /* call when the cache is dropped */

#endif
