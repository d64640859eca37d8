/*
 * client.h - makes and frees a client: the asynchronous core, on one event loop.
 *
 * The client has layers (docs/internals/architecture.md), each of which uses only those below it.
 * This header gives a program the operations of the layers up to names/.
 */
#ifndef KVFS_COMMON_CLIENT_CLIENT_H
#define KVFS_COMMON_CLIENT_CLIENT_H

#include "common/client/blocks/blocks.h"
#include "common/client/blocks/tree_cache.h"
#include "common/client/names/names.h"
#include "common/client/round/ask.h"

int client_new(const struct client_opts *opts, struct client **out);
/* True while a request is under way, which may be after its operation has ended. */
bool client_has_requests(const struct client *c);
/*
 * In the background the client repairs stale replicas and renews leases. This stops that
 * work for good, at once. Must not be called from inside a done().
 */
void client_stop_background(struct client *c);
/*
 * Call client_stop_background() first. By now every operation must have called done(), and the late
 * answers must have come: free the transport before the client.
 */
void client_free(struct client *c);

#endif
