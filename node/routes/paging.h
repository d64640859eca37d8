/* paging.h - how a request names a page of keys, and its response the next one. */
#ifndef KVFS_NODE_ROUTES_PAGING_H
#define KVFS_NODE_ROUTES_PAGING_H

#include "common/base/json.h"
#include "common/client/client.h"
#include "common/ring/config.h"
#include "node/http/query.h"

/* The first parameters of such a query. A route's own follow. */
enum {
    PAGING_PREFIX,
    PAGING_PREFIX_BASE64,
    PAGING_START_AFTER,
    PAGING_START_AFTER_BASE64,
    PAGING_CURSOR,
    PAGING_LIMIT,
    N_PAGING_PARAMS
};

/*
 * As query_parse(), for n params of which the caller has named its own. out->prefix and
 * out->start_after are then the values of PAGING_PREFIX and PAGING_START_AFTER.
 */
int paging_parse(const struct config *cfg, struct span query, struct query_param *params,
                 unsigned n, struct list_args *out, struct err *why);
/* Adds "next" and "cursor" to an open object. */
void paging_add_next(struct json *j, bool more, struct span next);

#endif
