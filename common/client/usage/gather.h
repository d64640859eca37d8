/*
 * gather.h - sums usage over the cluster, one copy of each key (docs/internals/quota-accounting.md,
 * Counting).
 *
 * The voting nodes are put in an order, and each replica set is counted by its first member in it.
 * So the sum is whole while any member of every set responds. If a node fails, all are asked anew.
 */
#ifndef KVFS_COMMON_CLIENT_USAGE_GATHER_H
#define KVFS_COMMON_CLIENT_USAGE_GATHER_H

#include "common/client/round/core.h"
#include "common/proto/usage/usage_table.h"
#include "common/ring/ring.h"

struct usage_gather {
    enum usage_question question; /* USAGE_OF_QUOTAS or USAGE_OF_DIRECTORIES */
    uint64_t serial;              /* of the quotas */
    struct span prefix;           /* of the directories ... */
    uint32_t depth;               /* ... and how many levels below it are told apart */
    uint32_t first;               /* the first node of the order, or MESSAGE_NODE_NONE */
    bool skips_first;             /* the caller adds that node's share itself */
    uint32_t timeout_ms;          /* of each request */

    /* Results; the caller finishes the table, also after an error. */
    struct usage_table table; /* sorted. A directory's row includes all that is below it */
    const struct ring *ring;  /* whose sets were counted; valid as long as the client */
    uint64_t n_outside_links; /* of directories: names whose bytes count beyond the prefix */
    bool is_counting;         /* a node was left out because it has not finished counting */
};

/*
 * Borrows args until done(). -EHOSTDOWN: some set was not counted, and the table has the others.
 * -E2BIG: there are too many directories. NULL: out of memory.
 */
struct op *client_gather_usage(struct client *c, struct usage_gather *args, op_done_fn *done,
                               void *arg);

#endif
