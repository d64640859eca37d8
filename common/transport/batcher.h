/*
 * batcher.h - a transport that combines the small messages of another into batches.
 *
 * Each node has a queue for each class of message (batch_frame.h). A queue is sent at the end of
 * the loop's turn, unless its previous request is still in flight. Then it waits for that response,
 * but only until the request is BATCHER_HOLD_US old. So batches grow with the load, a lone message
 * does not wait, and a stuck request does not block the queue.
 *
 * A spare message waits for another to share its request and its sync, but only until the queue's
 * previous request is CALL_SPARE_US old. A series of writes thus costs a sync at a majority.
 * A request of spare messages alone holds nothing back. A spare ACCEPT ends unsent, with
 * -ECANCELED, if a later one in its queue replaces record and value: a node would sync for each.
 */
#ifndef KVFS_COMMON_TRANSPORT_BATCHER_H
#define KVFS_COMMON_TRANSPORT_BATCHER_H

#include "common/transport/transport.h"

#define BATCHER_HOLD_US 2000u

struct batcher_opts {
    struct transport *inner; /* borrowed */
    /*
     * Optional: is offered each batch before the inner transport, even a batch of one. Returns true
     * if it takes the call. It need not watch the deadline.
     */
    bool (*bypass)(void *arg, struct call *batch);
    void *bypass_arg;
};

int batcher_new(const struct batcher_opts *opts, struct transport **out); /* 0 or -ENOMEM */
/* Sends what is queued, and passes later calls straight on. Precedes closing the inner one. */
void batcher_stop(struct transport *t);
/* All calls must have ended. NULL is allowed. */
void batcher_free(struct transport *t);
/* Returns the number of calls of the inner transport, HELLOs aside. Any thread. */
uint64_t batcher_n_requests(struct transport *t);

#endif
