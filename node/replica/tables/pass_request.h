/*
 * pass_request.h - numbers the requests for a pass of a background task. Only a whole pass that
 * began after a request serves it, so no clock is needed. Nothing here blocks.
 */
#ifndef KVFS_NODE_REPLICA_TABLES_PASS_REQUEST_H
#define KVFS_NODE_REPLICA_TABLES_PASS_REQUEST_H

#include <stdatomic.h>
#include <stdint.h>

/* Starts as {0}. Any thread may raise `asked` and read `served`; the calls are the task's. */
struct pass_request {
    _Atomic uint64_t asked, served; /* the number of the last request that was */
    uint64_t serving;               /* `asked` when the pass under way began */
};

static inline bool pass_is_wanted(const struct pass_request *r)
{
    return r->asked > r->served;
}

/* True if a request waits for a pass to begin, and the one under way serves none. */
static inline bool pass_is_due(const struct pass_request *r)
{
    return pass_is_wanted(r) && r->serving <= r->served;
}

static inline void pass_begin(struct pass_request *r)
{
    r->serving = r->asked;
}

/* The pass under way has left something out, and serves nobody. */
static inline void pass_spoil(struct pass_request *r)
{
    r->serving = 0;
}

static inline void pass_end(struct pass_request *r)
{
    if (r->serving > r->served)
        r->served = r->serving;
}

#endif
