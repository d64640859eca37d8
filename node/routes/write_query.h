/* write_query.h - which write of /kv/{key} a method and a query ask for. Pure. */
#ifndef KVFS_NODE_ROUTES_WRITE_QUERY_H
#define KVFS_NODE_ROUTES_WRITE_QUERY_H

#include "common/base/buf.h"
#include "common/base/err.h"
#include "common/ring/config.h"

enum write_kind { KV_PUT, KV_DELETE, KV_APPEND, KV_COPY, KV_MOVE, KV_RESTORE };

struct write_query {
    enum write_kind kind;
    uint64_t ttl_ms;   /* 0: none was given */
    struct buf source; /* a key, or the id of a version to restore. The caller finishes it */
};

/* method: PUT, DELETE or POST. 0, -ENOMEM, or another error with the reason in why. */
int write_query_parse(const char *method, struct span query, enum query_plus plus,
                      struct write_query *out, struct err *why);

#endif
