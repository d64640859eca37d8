/*
 * stage.h - stores new blocks on a majority of a key's replicas (docs/internals/transfers.md).
 *
 *   stage_plan.c     how long messages should be, and whether replicas pull from each other
 *   stage_batch.c    cuts a batch into such messages, and keeps the link busy with them
 *   stage_message.c  brings one message to the replicas
 *
 * Staging waits for a replica that lags but makes progress, because sending blocks now is cheaper
 * than copying them later. A node on the client's machine is never the source of pulls, which would
 * cross the client's link.
 */
#ifndef KVFS_COMMON_CLIENT_BLOCKS_STAGE_H
#define KVFS_COMMON_CLIENT_BLOCKS_STAGE_H

#include "common/client/blocks/block_batch.h"
#include "common/client/round/job.h"

/* A node stores fewer bytes of data than this in its database, instead of in a pack file. */
#define STAGE_LEN_MIN (256U << 10)

enum stage_route {
    ROUTE_DIRECT,  /* the client uploads the blocks to each replica */
    ROUTE_RELAYED, /* to one of the remote replicas, from which the others pull them */
};

struct stage_plan {
    enum stage_route route;
    uint64_t message_len; /* of blocks in one STAGE */
    uint64_t whole_len;   /* a batch up to this long is sent directly, in one message */
    uint64_t accept_len;  /* and one up to this long may travel with its ACCEPT */
    uint64_t timely_len;  /* if it is no longer than this with its deltas, which those two omit */
    uint64_t append_len;  /* that one write should upload while other writers wait */
    bool has_room;        /* a further STAGE would not have to wait */
};

/* Plans by the present measurements. Never blocks. */
struct stage_plan stage_plan(const struct client *c, const struct lineup *replicas);

struct stage_blocks {
    const struct block_batch *batch;
    struct span donors; /* see blocks_impl.h */
    bool is_first;      /* see MSG_FIRST */
    uint32_t stripe;    /* see stage_args */
};

/* A child (job.h) that stores a batch of any length. Copies *blocks. Errors as in stage_result. */
struct op *stage_batch(struct job *parent, const struct stage_blocks *blocks);
/*
 * A job that stores a batch with one STAGE for each replica. ROUTE_RELAYED takes only whole data
 * blocks, up to BLOCK_FETCH_MAX; the parent takes a step once they are uploaded.
 */
struct op *stage_message(struct job *parent, const struct stage_blocks *blocks,
                         enum stage_route route, op_done_fn *done, void *arg);
/* False once such a job waits only for pulls. */
bool stage_message_is_uploading(const struct op *op);

#endif
