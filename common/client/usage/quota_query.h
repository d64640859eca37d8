/* quota_query.h - asks one node for quotas and their use, which every node keeps current. */
#ifndef KVFS_COMMON_CLIENT_USAGE_QUOTA_QUERY_H
#define KVFS_COMMON_CLIENT_USAGE_QUOTA_QUERY_H

#include "common/client/round/core.h"
#include "common/proto/usage/usage_table.h"

struct quota_query {
    struct span prefix; /* the quotas that apply to any key of it are wanted */
    uint32_t node;      /* MESSAGE_NODE_NONE: a few voting nodes in turn, until one has counted */
    uint64_t serial;    /* from an admin: a node that has an older table reads it again */
    uint32_t timeout_ms;

    /* Results; the caller finishes the table, also after an error. */
    struct usage_table table;
    bool counted; /* false: the use of some quotas is still too low */
};

/*
 * Borrows q until done(). NULL: out of memory.
 */
struct op *client_query_quotas(struct client *c, struct quota_query *q, op_done_fn *done,
                               void *arg);

#endif
