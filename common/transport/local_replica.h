/*
 * local_replica.h - delivers a node's batches to its own replica without HTTP.
 *
 * The replica may block, so it runs on a few threads of its own. A batch that finds them all busy
 * is declined, and goes over HTTP: nothing queues behind a stalled disk.
 */
#ifndef KVFS_COMMON_TRANSPORT_LOCAL_REPLICA_H
#define KVFS_COMMON_TRANSPORT_LOCAL_REPLICA_H

#include "common/transport/transport.h"

struct local_replica;

/* Appends the response to a batch. Any thread; may block. Returns -errno on failure. */
typedef int local_serve_fn(void *arg, struct span batch, struct buf *response);

/* http: the transport on whose loop calls begin and end; borrowed. 0, -ENOMEM, -EAGAIN. */
int local_replica_new(struct transport *http, unsigned node, local_serve_fn *serve, void *arg,
                      struct local_replica **out);
/* Waits for the replica, and leaves the last done() calls to the loop's jobs. NULL is allowed. */
void local_replica_free(struct local_replica *l);
/* A batcher's bypass; arg is the struct local_replica. */
bool local_replica_take(void *arg, struct call *batch);

#endif
