/*
 * exchange.h - shared by server.c, exchange.c, padding.c and tls.c, the users of libmicrohttpd;
 * private.
 */
#ifndef KVFS_NODE_HTTP_EXCHANGE_H
#define KVFS_NODE_HTTP_EXCHANGE_H

#include <microhttpd.h>
#include <pthread.h>
#include <stdatomic.h>

#include "node/http/conns.h"
#include "node/http/server.h"

/*
 * Memory per connection. libmicrohttpd keeps the headers of request and answer in one pool, and
 * cannot answer once it is full. So the request's header is limited to what the longest key needs,
 * escaped and twice in a query, beside other headers; the rest is left for the answer's.
 */
#define HEADER_MAX (30u << 10)
#define POOL_SIZE (HEADER_MAX + (2u << 10))
/* Time to send a complete header, from the start of the connection or from the request line. */
#define HEADER_LIMIT_US 10000000u

/*
 * Requests from nodes and mounts go on while there are client requests, which may depend on them.
 */
enum drain_state { DRAIN_NONE, DRAIN_CLIENTS, DRAIN_ALL };

enum exchange_state { RUNNING, WAITING, REPLIED };
/* An answer that is read while it is sent: read is being called; it had nothing; call it again. */
enum stream_state { STREAM_BUSY, STREAM_ASLEEP, STREAM_WOKEN };
/* A body: arriving; waiting for exchange_go_on(); exchange_go_on() has been called. */
enum flow_state { FLOWING, PAUSED, GOES_ON };

struct exchange {
    struct server *server;
    struct MHD_Connection *connection;
    struct conn *conn;
    void *user;
    char method[16]; /* cut if longer, which no known method is */
    uint64_t started_us, body_length, bytes_in, bytes_out;
    uint64_t paused_since, paused_us; /* when the last pause began; total of those before */
    bool begun, ended, has_length;
    bool begins_again; /* after exchange_defer() */
    bool pausing; /* exchange_pause() was called in this part() */
    bool swallow; /* answered, but the rest of the body must be read first */
    bool queued;
    bool on_standby;
    bool answering; /* server.lock; counted in n_answering */
    bool kept;      /* from another node or a mount */
    unsigned n_last_calls;
    unsigned status;
    _Atomic enum exchange_state state;
    _Atomic enum stream_state stream;
    _Atomic enum flow_state flow;
    _Atomic bool hurried; /* exchange_hurry() has set the deadline: do not extend it */
    bool is_http_1_0;
    char *expectation; /* the value of an Expect that was met by hand, or NULL */
    struct buf added_headers; /* exchange_add_headers() */
    struct padding *padding;  /* exchange_pad() */
    struct response resp; /* complete once state is REPLIED */
    size_t path_len, target_len;
    char target[]; /* as sent */
};

struct server {
    struct server_opts opts;
    struct conns *conns;
    struct padder *padder;
    struct MHD_Daemon *daemon, *front;
    _Atomic int n_front; /* connections */
    /* The listener's thread starts this one for the first TLS client, and keeps the count. */
    struct MHD_Daemon *tls_daemon;
    struct MHD_Daemon *standby, *tls_standby; /* likewise started when first needed */
    unsigned n_silent; /* accepted connections whose protocol is not known yet */
    pthread_mutex_t lock;
    pthread_cond_t drained;
    unsigned n_exchanges, n_kept; /* lock; begun and not gone; those of them that are kept */
    /*
     * lock; handlers at work on a body, the end of a request or an answer, and the connections that
     * they left suspended. libmicrohttpd must not be stopped while there are any.
     */
    unsigned n_held;
    unsigned n_answering; /* lock; suspended, then answered, and not gone yet */
    bool closing;         /* lock; server_hold() fails from now on */
    pthread_cond_t released;
    _Atomic enum drain_state draining;
};

static inline uint64_t server_now_us(const struct server *s)
{
    return s->opts.clock->mono_us(s->opts.clock);
}

static inline uint64_t server_wall_us(const struct server *s)
{
    return s->opts.clock->wall_us(s->opts.clock);
}

static inline enum tls_mode server_tls_mode(const struct server *s)
{
    return credentials_get(s->opts.credentials)->mode;
}

/* Counts in n_held. Returns false if the server is closing: the connection must be cut. */
bool server_hold(struct server *s);
/* Once per hold: by the thread that took it, or by the one that resumes the connection. */
void server_release(struct server *s);
bool server_is_suspended(struct MHD_Connection *connection);
/* Sends a few bytes past libmicrohttpd, without blocking. False if not all were sent. */
bool exchange_send(struct exchange *x, struct span bytes);

/* Callbacks of libmicrohttpd: for the request line; for the header and the body; at the end. */
void *exchange_on_uri(void *cls, const char *uri, struct MHD_Connection *connection);
enum MHD_Result exchange_on_request(void *cls, struct MHD_Connection *connection, const char *url,
                                    const char *method, const char *version, const char *data,
                                    size_t *data_len, void **context);
void exchange_on_completed(void *cls, struct MHD_Connection *connection, void **context,
                           enum MHD_RequestTerminationCode code);

#endif
