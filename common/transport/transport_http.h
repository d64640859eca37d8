/*
 * transport_http.h - the transport over HTTP, with libcurl: POST /replica with bodies as in
 * message.h, and streams.
 */
#ifndef KVFS_COMMON_TRANSPORT_TRANSPORT_HTTP_H
#define KVFS_COMMON_TRANSPORT_TRANSPORT_HTTP_H

#include "common/io/loop.h"
#include "common/io/workers.h"
#include "common/ring/config.h"
#include "common/ring/membership.h"
#include "common/transport/credentials.h"
#include "common/transport/transport.h"

/* Call it once per process, after any fork and before threads start. 0 or -ENOMEM. */
int transport_http_setup(void);

/*
 * All arguments must outlive the transport. workers write answers that are too large for memory;
 * with NULL the loop itself does. The loop does not run yet.
 */
int transport_http_new(const struct config *cfg, struct clock *clock, struct workers *workers,
                       struct transport **out);
/*
 * Takes addresses from the newest layout of the membership, which must outlive the transport,
 * instead of from cfg. Before the first call.
 */
void transport_http_follow(struct transport *t, const struct membership *membership);
/*
 * Reaches this node at addr, whatever its address in the layout. name, borrowed, is the HOST:PORT
 * for TLS; NULL: the layout's. Once, before the first call. 0, -EINVAL or -ENOMEM.
 */
int transport_http_reroute(struct transport *t, unsigned node, const char *addr, const char *name);
/* Fails calls to all nodes but a rerouted one with -EHOSTDOWN. Before the first call. */
void transport_http_isolate(struct transport *t);
/* Uses TLS and a token as the credentials say, which must outlive it. Before the first call. */
void transport_http_secure(struct transport *t, const struct credentials *credentials);
/*
 * Ends all calls with -ECANCELED (their done() runs here) and frees the transport. The loop must
 * not be running.
 */
void transport_http_free(struct transport *t);

/* Runs the loop on this thread until transport_http_stop(). */
void transport_http_run(struct transport *t);
/* Runs one turn instead: see loop_turn(). Between turns, the loop may pass to another thread. */
void transport_http_turn(struct transport *t, uint64_t until_us);
/* Any thread, and signal handlers: makes transport_http_run() return soon. */
void transport_http_stop(struct transport *t);
/*
 * Any thread: runs job->fn(job) on the loop's thread soon. Jobs run in the order posted; those that
 * are left when the loop stops run in transport_http_free().
 */
void transport_http_post(struct transport *t, struct loop_job *job);
void transport_http_post_quietly(struct transport *t, struct loop_job *job); /* see loop.h */

#endif
