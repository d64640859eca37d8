/*
 * server.h - HTTP/1.1 requests in, answers out. Only this folder uses libmicrohttpd, so it
 * could be replaced.
 *
 * A few threads serve all connections, and handlers run on them. A handler may block for a small
 * disk access, but never for the network. If an answer must wait longer, end() returns without a
 * reply, and exchange_reply() is called later, from any thread. A body can be paused in the same
 * way. The connection is suspended meanwhile and holds no thread.
 *
 * The server itself refuses requests with two Content-Length headers, with Content-Length beside
 * Transfer-Encoding, with any transfer coding but chunked, with more than one Host (or, in
 * HTTP/1.1, with none), with a NUL byte or a folded line in the header, or with a space in a
 * header's name. (libmicrohttpd 1.0 turns NULs and folds in a value into spaces, as RFC 9110
 * allows.) The header has a total time limit; body and answer time out on inactivity.
 */
#ifndef KVFS_NODE_HTTP_SERVER_H
#define KVFS_NODE_HTTP_SERVER_H

#include <stdbool.h>

#include "common/activity/actor.h"
#include "common/base/buf.h"
#include "common/base/clock.h"
#include "common/base/err.h"
#include "common/host/socket_owner.h"
#include "common/transport/credentials.h"
#include "node/http/framing.h"
#include "node/http/response.h"

struct listener;
struct server;
struct exchange; /* one request and its answer; freed after gone() */

/*
 * The callbacks come in this order, never two at a time. If begin() or part() replies, the rest of
 * the body is dropped.
 */
struct server_handler {
    /* The header is complete. */
    void (*begin)(void *ctx, struct exchange *x);
    void (*part)(void *ctx, struct exchange *x, struct span part);
    /* The whole body has arrived: reply, now or later. Not called if begin() or part() replied. */
    void (*end)(void *ctx, struct exchange *x);
    /*
     * The answer has been sent, or the connection was cut (exchange_status() is 0). Free everything
     * that belongs to the request. Never called while end() still owes a reply.
     */
    void (*gone)(void *ctx, struct exchange *x);
    /*
     * True while the disk hangs, and perhaps all the server's threads with it. New connections then
     * go to a standby thread: see exchange_may_block(). Any thread; must not block. May be NULL.
     */
    bool (*is_stalled)(void *ctx);
    /* An answer that is read while it is sent has got as far as n_sent bytes. May be NULL. */
    void (*sent)(void *ctx, struct exchange *x, uint64_t n_sent);
};

struct server_opts {
    const char *task_name; /* of the task that ends late connections; NULL: "deadlines" */
    struct server_handler handler;
    void *ctx;
    struct clock *clock;
    struct listener *listener; /* listening but not started; taken on success */
    unsigned n_threads;        /* 0: the default, 8 */
    bool has_front;            /* connections that begin with /kv/ get threads of their own */
    response_problem_fn *problem; /* makes the server's own errors; NULL: response_problem() */
    unsigned connections_max;
    const struct credentials *credentials; /* of a server; borrowed; NULL: plain HTTP only */
};

/* Returns how many threads suit handlers that never wait: with few, each wake-up serves many. */
unsigned server_front_threads(void);
int server_open(const struct server_opts *opts, struct server **out, struct err *err);
/*
 * Stops accepting, closes idle connections and waits until the requests under way have been
 * answered, for timeout_s at most in all. Client requests come first, then those of other nodes and
 * mounts (exchange_keep_connection()), which may be needed to answer the former. Afterwards no
 * request begins any more.
 */
void server_drain(struct server *s, unsigned timeout_s);
/*
 * Waits until every exchange whose end() has returned has its reply, every paused body goes on, and
 * every sleeping answer has been woken. Other threads must see to that, or this blocks forever.
 * Then cuts the remaining connections.
 */
void server_close(struct server *s);

/* --- the request; borrowed until gone(), to be read on the handler's thread ------------------- */

const char *exchange_method(const struct exchange *x);
/*
 * Path and query as sent: neither decoded nor normalised. The query comes without its '?'; data is
 * NULL if there was none.
 */
struct span exchange_path(const struct exchange *x);
struct span exchange_query(const struct exchange *x);
/* Returns the first header of this name, in any case, or NULL. */
const char *exchange_header(const struct exchange *x, const char *name);
/* Calls visit() for each header line, in order. */
typedef void exchange_header_fn(void *arg, const char *name, const char *value);
void exchange_headers(const struct exchange *x, exchange_header_fn *visit, void *arg);
unsigned exchange_header_count(const struct exchange *x, const char *name);
/* Appends the value of a list that may be spread over several header lines, joined by commas. */
void exchange_header_list(const struct exchange *x, const char *name, struct buf *out);
/*
 * Returns the announced length of the body: BODY_LENGTH_UNKNOWN if chunked, 0 if the header
 * announces no body.
 */
uint64_t exchange_body_length(const struct exchange *x);
bool exchange_has_length(const struct exchange *x); /* Content-Length or chunked was given */
bool exchange_is_tls(const struct exchange *x);
/*
 * Returns the client's address, or "unknown", and the last label that came on this connection.
 * Any thread.
 */
const struct peer *exchange_peer(const struct exchange *x);
/* As socket_owners_find(), but asks the kernel only once for each connection. */
int exchange_peer_uid(const struct exchange *x, struct socket_owners *owners, uid_t *out);
bool exchange_may_block(const struct exchange *x); /* false: the handler must not use the disk */
uint64_t exchange_started_us(const struct exchange *x);
unsigned exchange_connections(const struct exchange *x); /* open connections of its server */
/* Call before refusing x for lack of room: closes slow transfers to make some. Any thread. */
void exchange_shed_slow(struct exchange *x);
/*
 * Returns the time from which x counts as slow, or UINT64_MAX unless it waits for its client. Any
 * thread, until gone() returns; so is the next.
 */
uint64_t exchange_slow_us(const struct exchange *x);
void exchange_shed(struct exchange *x); /* closes the transfer, if it waits for its client */
/* Marks the connection as one from another node or a mount: clients make room first. */
void exchange_keep_connection(struct exchange *x);

/*
 * Only in part(): delivers no more of the body, and makes no other callback for x, until
 * exchange_go_on().
 */
void exchange_pause(struct exchange *x);
/*
 * Resumes the body. Call it once per exchange_pause(), from any thread, possibly before the pause.
 * The caller must not touch x afterwards.
 */
void exchange_go_on(struct exchange *x);

/*
 * Only in begin(), in place of a reply: pauses the request until exchange_go_on(), after which
 * begin() is called again, or gone(). False: the server is closing, and nothing was deferred. In
 * part() it is exchange_pause().
 */
bool exchange_defer(struct exchange *x);
bool exchange_was_deferred(const struct exchange *x); /* only in begin() */

/* A pointer of the handler's own. */
void exchange_set_user(struct exchange *x, void *user);
void *exchange_user(const struct exchange *x);

/* --- the answer ------------------------------------------------------------------------------- */

/*
 * Sends the answer, exactly once per exchange. Takes *r and leaves it {0}. Any thread. The caller
 * must not touch x afterwards, except inside begin(), part() or end().
 */
void exchange_reply(struct exchange *x, struct response *r);
bool exchange_replied(const struct exchange *x);
/* Adds the headers of r to whatever the reply will be. */
void exchange_add_headers(struct exchange *x, const struct response *r);
/*
 * For a reply to end() that may take longer than clients wait. After a second the server sends
 * *start, and then a blank each second. Of the reply it then sends only the text, which must begin
 * with that of *start, and closes the connection. Takes *start; a second call is ignored.
 */
void exchange_pad(struct exchange *x, struct response *start);
/*
 * Makes the server call the answer's read function again. Valid from the reply until gone(), from
 * any thread, but not where read or gone() would wait for the caller. After read has returned 0,
 * the exchange cannot go away before the first such call.
 */
void exchange_wake(struct exchange *x);
/*
 * Cuts the connection if the answer has not ended within this time. Same rules as exchange_wake().
 */
void exchange_hurry(struct exchange *x, uint64_t within_us);
/* In gone(): the status of the answer if it was sent completely, 0 if the connection was cut. */
unsigned exchange_status(const struct exchange *x);
uint64_t exchange_bytes_in(const struct exchange *x);  /* of the request's body */
uint64_t exchange_bytes_out(const struct exchange *x); /* of the answer's body, so far */

#endif
