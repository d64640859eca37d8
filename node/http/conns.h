/*
 * conns.h - the open connections of the server: enforces a deadline for whatever each is doing, and
 * keeps room for other nodes and mounts.
 *
 * A thread waits for the earliest deadline and shuts down the sockets that have passed theirs; the
 * owner notices and closes them. When more than `soft_max` connections are open, the thread also
 * shuts down those that wait for their first or next request, the longest waiting first, as a flood
 * of idle clients must not keep other nodes out. They are sent the farewell, which answers a
 * request that may already be on its way.
 *
 * A transfer may take any time while bytes keep moving. Slow ones are shed only under pressure.
 */
#ifndef KVFS_NODE_HTTP_CONNS_H
#define KVFS_NODE_HTTP_CONNS_H

#include <stdbool.h>
#include <stdint.h>

#include "common/activity/actor.h"
#include "common/base/buf.h"
#include "common/base/clock.h"
#include "common/host/socket_owner.h"
#include "node/http/response.h"

struct conns;
struct conn;
struct tls;

/* A transfer times out when no byte has moved for this long. */
#define CONN_INACTIVE_S 60u

/* Why a connection was shut down in the middle of a request. */
enum conn_cut { CUT_NONE, CUT_HEADER, CUT_INACTIVE, CUT_SHED };

/* name: of its background task; borrowed. problem makes the 408 and the farewell. */
int conns_new(const char *name, struct clock *clock, unsigned soft_max,
              response_problem_fn *problem, struct conns **out);
void conns_free(struct conns *cs); /* joins the thread; no connection may be left */
unsigned conns_count(struct conns *cs);
/* Makes *out the 503 for a connection that there is no room for; empty if out of memory. */
void conns_farewell(struct conns *cs, struct buf *out);
/*
 * True if fewer than max connections are open, after making room if necessary. Connections shut
 * down for room do not count.
 */
bool conns_have_room(struct conns *cs, unsigned max);

/* Has the thread shut down the transfers that are past their slow_us. Any thread. */
void conns_shed_slow(struct conns *cs);

/*
 * Shuts down all waiting connections, now and whenever one begins to wait, so that no new request
 * begins on them. kept: also those of other nodes and mounts.
 */
void conns_close_waiting(struct conns *cs, bool kept);

/*
 * Adds a connection that waits for its first request. Any thread. The caller keeps fd, and must
 * call conn_remove() before closing it. tls: its session, or NULL. Returns NULL if out of memory.
 */
struct conn *conn_add(struct conns *cs, int fd, struct tls *tls, uint64_t deadline_us);
void conn_remove(struct conn *c); /* frees c */

/*
 * Say what a connection is doing: waiting for a request, so it may be shut down for room; or
 * receiving a body that nobody wants, so it goes first; or working, see below. It is shut down at
 * deadline_us (monotonic); 0: never.
 */
void conn_waits(struct conn *c, uint64_t deadline_us);
void conn_unwanted(struct conn *c, uint64_t deadline_us);
/* Returns false if the connection was already shut down: nothing more may be sent. */
bool conn_works(struct conn *c, uint64_t deadline_us);
/* Like conn_waits(), once a request has begun: the client gets 408 at the deadline. */
void conn_reads_header(struct conn *c, uint64_t deadline_us);
/*
 * Like conn_works(), for a transfer that counts as slow from slow_us on. Call conn_receives() for
 * every part of a body; if the body is cut, the client gets 408.
 */
bool conn_receives(struct conn *c, uint64_t slow_us);
bool conn_sends(struct conn *c, uint64_t slow_us);
/*
 * Returns that slow_us, or the time at which no byte has moved for idle_us if that is earlier.
 * UINT64_MAX: c is not transferring. Any thread, as is the next.
 */
uint64_t conn_slow_us(const struct conn *c, uint64_t idle_us);
void conn_shed(struct conn *c); /* shuts it down if it is transferring */
void conn_set_head(struct conn *c, bool is_head); /* the 408 of a HEAD request has no body */
enum conn_cut conn_why_cut(const struct conn *c);
const char *conn_cut_text(enum conn_cut why); /* static */
/*
 * Marks the connection as one of another node or a mount: it is not shut down for room, unless more
 * than soft_max / 2 of them are open.
 */
void conn_keep(struct conn *c);
int conn_fd(const struct conn *c);
struct peer *conn_peer(struct conn *c); /* zeroed at first; for c's owner to fill in */
/* As socket_owners_find(), which it calls until that has succeeded once. Only for c's owner. */
int conn_peer_uid(struct conn *c, struct socket_owners *owners, uid_t *out);
struct tls *conn_tls(const struct conn *c);
/*
 * Only the owner may write to a TLS session, so an evicted connection is shut down just for reading
 * and its 408 or farewell is left here. Returns true once; the caller then frees *out.
 */
bool conn_take_last(struct conn *c, struct buf *out);
/*
 * Notes that the client may still be sending when the connection is closed, so it must be read to
 * its end (listener_linger()).
 */
void conn_linger(struct conn *c);
bool conn_lingers(const struct conn *c);

#endif
