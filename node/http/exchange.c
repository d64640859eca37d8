/*
 * exchange.c - the life of an exchange: a request as libmicrohttpd delivers it, and its answer.
 *
 * libmicrohttpd calls exchange_on_uri() for the request line, then exchange_on_request() once for
 * the header, once per piece of the body, and one last time, after which it accepts an answer. An
 * answer queued in the first call ends the connection. So if begin() replies and the rest of the
 * body is short, we read and drop that and queue the answer in the last call. While a body arrives,
 * nothing can be queued at all; such an answer is written to the socket directly.
 *
 * Whoever replies to a suspended connection also resumes it. `state` decides the race between end()
 * returning and a reply from another thread:
 *
 *     server thread: end() returns; suspend; RUNNING -> WAITING, but if it is REPLIED already,
 *                    resume at once
 *     replier:       stores the response; -> REPLIED; resumes if it was WAITING
 *
 * A body is paused in the same way, and `flow` decides the race with exchange_go_on().
 *
 * An answer sleeps in the same way while its reader has nothing, and `stream` decides the race with
 * exchange_wake(). The deadline of an endless answer moves on each time the socket has taken
 * everything so far, so only a client that reads nothing is cut.
 */
#include "node/http/exchange.h"

#include <assert.h>
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/socket.h>

#include "common/base/log.h"
#include "node/http/listener.h"
#include "node/http/padding.h"
#include "node/http/tls.h"

/* libmicrohttpd's buffer for an answer that is read while it is sent. */
#define BLOCK_SIZE (128u << 10)
#define NOTE_SIZE 64u /* libmicrohttpd's bookkeeping per header line */
/* Up to this much of an unwanted body is read to keep the connection; else it is closed. */
#define SWALLOW_MAX (64u << 10)
/* How long a connection may be idle between requests. */
#define IDLE_LIMIT_US 60000000u
/*
 * A body or an answer counts as slow, and is shed under pressure, after GRACE_US and a second
 * more for every RATE_MIN bytes.
 */
#define GRACE_US 20000000u
#define RATE_MIN (256u << 10)

/* --- keeping libmicrohttpd from being stopped ------------------------------------------------- */

bool server_hold(struct server *s)
{
    bool may;

    pthread_mutex_lock(&s->lock);
    may = !s->closing;
    s->n_held += may;
    pthread_mutex_unlock(&s->lock);
    return may;
}

void server_release(struct server *s)
{
    pthread_mutex_lock(&s->lock);
    if (--s->n_held == 0)
        pthread_cond_signal(&s->released);
    pthread_mutex_unlock(&s->lock);
}

/* --- the framing of a request ----------------------------------------------------------------- */

static enum MHD_Result add_header(void *cls, enum MHD_ValueKind kind, const char *name,
                                  size_t name_len, const char *value, size_t value_len)
{
    (void)kind;
    return framing_add(cls, name, name_len, value, value_len) ? MHD_YES : MHD_NO;
}

/* Removes trailing blanks in place, which libmicrohttpd does itself only from 1.0 on. */
static enum MHD_Result trim_header(void *cls, enum MHD_ValueKind kind, const char *name,
                                   size_t name_len, const char *value, size_t value_len)
{
    char *text = (char *)(uintptr_t)value;

    (void)cls, (void)kind, (void)name, (void)name_len;
    while (value_len > 0 && (text[value_len - 1] == ' ' || text[value_len - 1] == '\t'))
        text[--value_len] = '\0';
    return MHD_YES;
}

/*
 * Reads the header's framing into x. Returns NULL, or why the header cannot be trusted. Request
 * line and header lie in one buffer, in order. Strings end there at their first NUL, so bytes that
 * a NUL would hide are those that no string covers.
 */
static const char *check_framing(struct exchange *x, const char *url, const char *method,
                                 const char *version)
{
    const union MHD_ConnectionInfo *size =
        MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE);
    struct framing f = {.at = version + strlen(version)};

    if (size == NULL || version - url != (ptrdiff_t)x->target_len + 1)
        return "the request line holds a NUL byte";
    for (size_t i = 0; i < x->target_len; i++)
        if ((unsigned char)x->target[i] <= ' ' || x->target[i] == 0x7f)
            return "the request target holds a space or a control character";
    MHD_get_connection_values_n(x->connection, MHD_HEADER_KIND, add_header, &f);
    return framing_finish(&f, method + size->header_size, version, &x->body_length, &x->has_length);
}

/*
 * Returns how much of the connection's memory the header takes: its own bytes, a note for each line
 * and each cookie, and a copy of the cookies.
 */
static size_t header_cost(const struct exchange *x)
{
    const union MHD_ConnectionInfo *size =
        MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE);
    int n = MHD_get_connection_values(x->connection, MHD_HEADER_KIND | MHD_COOKIE_KIND, NULL, NULL);
    const char *cookies = exchange_header(x, "Cookie");

    return (size == NULL ? 0 : size->header_size) + (size_t)n * NOTE_SIZE +
           (cookies == NULL ? 0 : strlen(cookies));
}

static void identify_peer(struct exchange *x)
{
    struct peer *peer = conn_peer(x->conn);
    const char *label = exchange_header(x, LABEL_HEADER);

    if (peer->addr[0] != '\0' && label == NULL)
        return;
    if (peer->addr[0] == '\0') {
        const union MHD_ConnectionInfo *info =
            MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS);

        if (info == NULL || getnameinfo(info->client_addr, sizeof(struct sockaddr_in6), peer->addr,
                                        sizeof(peer->addr), NULL, 0, NI_NUMERICHOST) != 0)
            (void)snprintf(peer->addr, sizeof(peer->addr), "unknown");
    }
    if (label != NULL)
        label_parse(span_str(label), &peer->label);
    peer_finish(peer);
}

static bool lacks_tls(const struct exchange *x)
{
    return conn_tls(x->conn) == NULL && server_tls_mode(x->server) == TLS_REQUIRE;
}

/* --- answers ---------------------------------------------------------------------------------- */

/* Reads an answer's body for libmicrohttpd. */
struct source {
    struct exchange *x; /* invalid after gone() */
    response_read_fn *read;
    void (*free)(void *arg);
    void *arg;
};

/*
 * Asks the reader for the next bytes. If it has none, suspends the connection until exchange_wake()
 * and returns 0. The wake may already have happened.
 */
static int64_t source_ask(struct source *src, uint64_t pos, char *out, size_t cap)
{
    enum stream_state busy = STREAM_BUSY;
    struct exchange *x = src->x;
    struct server *s = x->server;
    int64_t n;

    if (src->read == NULL)
        return -EIO;
    if (!server_hold(s))
        return -ESHUTDOWN;
    atomic_store(&x->stream, STREAM_BUSY); /* before read, so that no later wake is lost */
    n = src->read(src->arg, pos, out, cap);
    if (n > 0 && s->opts.handler.sent != NULL)
        s->opts.handler.sent(s->opts.ctx, x, pos + (uint64_t)n);
    if (n == 0) {
        MHD_suspend_connection(x->connection);
        if (atomic_compare_exchange_strong(&x->stream, &busy, STREAM_ASLEEP))
            return 0;
        MHD_resume_connection(x->connection);
    }
    server_release(s);
    return n;
}

static ssize_t source_read(void *cls, uint64_t pos, char *out, size_t cap)
{
    int64_t n = source_ask(cls, pos, out, cap);

    return n >= 0 ? (ssize_t)n : MHD_CONTENT_READER_END_WITH_ERROR;
}

static ssize_t source_read_endless(void *cls, uint64_t pos, char *out, size_t cap)
{
    struct source *src = cls;
    struct exchange *x = src->x;
    int64_t n;

    if (lacks_tls(x)) /* the mode has changed since the request */
        return MHD_CONTENT_READER_END_OF_STREAM;
    if (!atomic_load(&x->hurried)) /* the socket has taken everything so far */
        (void)conn_sends(x->conn, server_now_us(x->server) + GRACE_US);
    n = source_ask(src, pos, out, cap);
    if (n == RESPONSE_END)
        return MHD_CONTENT_READER_END_OF_STREAM;
    if (n < 0)
        return MHD_CONTENT_READER_END_WITH_ERROR;
    if (n > 0)
        x->bytes_out += (uint64_t)n;
    return (ssize_t)n;
}

static void source_free(void *cls)
{
    struct source *src = cls;

    if (src->free != NULL)
        src->free(src->arg);
    free(src);
}

static void unref_blob(void *blob)
{
    blob_unref(blob);
}

/* Returns NULL if out of memory. */
static struct MHD_Response *make_source(struct exchange *x)
{
    struct response *r = &x->resp;
    bool endless = r->body_len == RESPONSE_ENDLESS;
    struct source *src = malloc(sizeof(*src));
    struct MHD_Response *m;

    if (src == NULL)
        return NULL;
    *src = (struct source){x, r->read, r->read_free, r->read_arg};
    m = MHD_create_response_from_callback(endless ? MHD_SIZE_UNKNOWN : r->body_len, BLOCK_SIZE,
                                          endless ? source_read_endless : source_read, src,
                                          source_free);
    if (m == NULL)
        free(src);
    else
        r->read_free = NULL;
    return m;
}

/*
 * Moves the body of x's response into a response of libmicrohttpd. Returns NULL if out of memory.
 */
static struct MHD_Response *make_body(struct exchange *x)
{
    struct response *r = &x->resp;
    struct MHD_Response *m;

    if (r->body_len > 0)
        return make_source(x);
    if (r->text.len > 0) {
        m = MHD_create_response_from_buffer(r->text.len, r->text.data, MHD_RESPMEM_MUST_FREE);
        if (m != NULL)
            r->text = (struct buf){0};
        return m;
    }
    if (r->value.len > 0) {
        /* libmicrohttpd only reads it, but its parameter lacks the const. */
        m = MHD_create_response_from_buffer_with_free_callback_cls(
            r->value.len, (void *)(uintptr_t)r->value.data, unref_blob, r->value.blob);
        if (m != NULL)
            r->value = (struct value){0};
        return m;
    }
    return MHD_create_response_from_buffer(0, NULL, MHD_RESPMEM_PERSISTENT);
}

static bool is_head(const struct exchange *x)
{
    return strcmp(x->method, "HEAD") == 0;
}

static struct MHD_Response *make_response(struct exchange *x)
{
    struct response *r = &x->resp;
    bool bare = is_head(x) || r->status == 304; /* only the length is sent */
    struct MHD_Response *m;
    const char *name, *value;
    size_t pos = 0;

    x->bytes_out = bare || r->body_len == RESPONSE_ENDLESS ? 0 : response_len(r);
    if (r->headers.err != 0 || (m = make_body(x)) == NULL)
        return NULL;
    while (response_next_header(r, &pos, &name, &value))
        (void)MHD_add_response_header(m, name, value);
    if (r->close || x->on_standby ||
        atomic_load(&x->server->draining) > (x->kept ? DRAIN_CLIENTS : DRAIN_NONE))
        (void)MHD_add_response_header(m, "Connection", "close");
    return m;
}

/*
 * Sends the stored answer through libmicrohttpd, which accepts it only in the first or last call.
 */
static enum MHD_Result queue(struct exchange *x)
{
    struct MHD_Response *m = make_response(x);
    enum MHD_Result r;

    if (m == NULL) {
        log_event(EVENT_NO_MEMORY, "for=response");
        return MHD_NO;
    }
    if (!conn_sends(x->conn,
                    server_now_us(x->server) + GRACE_US + x->bytes_out * 1000000 / RATE_MIN)) {
        MHD_destroy_response(m);
        return MHD_NO;
    }
    x->status = x->resp.status;
    x->queued = true;
    if (conn_tls(x->conn) != NULL && x->resp.body_len == 0)
        tls_coalesce(conn_tls(x->conn), x->bytes_out, x->kept);
    r = MHD_queue_response(x->connection, x->status, m);
    MHD_destroy_response(m);
    return r;
}

bool exchange_send(struct exchange *x, struct span bytes)
{
    struct conn *c = x->conn;

    if (conn_tls(c) != NULL)
        return tls_send(conn_tls(c), bytes);
    return send(conn_fd(c), bytes.data, bytes.len, MSG_DONTWAIT | MSG_NOSIGNAL) ==
           (ssize_t)bytes.len;
}

/*
 * Writes a short answer directly to the socket and closes the connection. libmicrohttpd accepts
 * none while a body arrives, and has no room for one after a header that is too long.
 */
static enum MHD_Result refuse_by_hand(struct exchange *x)
{
    struct response *r = &x->resp;
    struct buf out = {0};

    response_write(r, server_wall_us(x->server), is_head(x), &out);
    if (out.err == 0 && exchange_send(x, buf_span(&out)))
        x->status = r->status;
    buf_fini(&out);
    conn_linger(x->conn);
    return MHD_NO;
}

void exchange_reply(struct exchange *x, struct response *r)
{
    struct server *s = x->server;

    x->resp = *r;
    *r = (struct response){0};
    buf_add_span(&x->resp.headers, buf_span(&x->added_headers));
    padding_stop(x);
    switch (atomic_exchange(&x->state, REPLIED)) {
    case RUNNING:
        break;
    case WAITING:
        pthread_mutex_lock(&s->lock);
        s->n_answering++;
        x->answering = true;
        pthread_mutex_unlock(&s->lock);
        MHD_resume_connection(x->connection);
        server_release(s);
        break;
    case REPLIED:
        assert(!"one reply per exchange");
    }
}

void exchange_add_headers(struct exchange *x, const struct response *r)
{
    buf_add_span(&x->added_headers, buf_span(&r->headers));
}

void exchange_wake(struct exchange *x)
{
    struct server *s = x->server;

    if (atomic_exchange(&x->stream, STREAM_WOKEN) != STREAM_ASLEEP)
        return;
    MHD_resume_connection(x->connection);
    server_release(s);
}

/* Returns when the body begins to count as slow. Time spent paused does not count. */
static uint64_t body_slow_us(const struct exchange *x)
{
    return x->started_us + x->paused_us + GRACE_US + x->bytes_in * 1000000 / RATE_MIN;
}

void exchange_pause(struct exchange *x)
{
    x->pausing = true;
}

bool exchange_defer(struct exchange *x)
{
    if (x->bytes_in > 0) {
        exchange_pause(x);
        return true;
    }
    x->begins_again = server_hold(x->server);
    return x->begins_again;
}

bool exchange_was_deferred(const struct exchange *x)
{
    return x->paused_since != 0;
}

/* Suspends the connection after part() paused the body, unless exchange_go_on() has been called. */
static void pause_body(struct exchange *x)
{
    enum flow_state flowing = FLOWING;

    x->pausing = false;
    x->paused_since = server_now_us(x->server);
    (void)conn_works(x->conn, 0);
    MHD_suspend_connection(x->connection);
    if (atomic_compare_exchange_strong(&x->flow, &flowing, PAUSED))
        return; /* x may be freed by now */
    atomic_store(&x->flow, FLOWING);
    (void)conn_receives(x->conn, body_slow_us(x));
    MHD_resume_connection(x->connection);
    server_release(x->server);
}

void exchange_go_on(struct exchange *x)
{
    struct server *s = x->server;

    if (atomic_exchange(&x->flow, GOES_ON) != PAUSED)
        return;
    atomic_store(&x->flow, FLOWING);
    x->paused_us += server_now_us(s) - x->paused_since;
    (void)conn_receives(x->conn, body_slow_us(x));
    MHD_resume_connection(x->connection);
    server_release(s);
}

void exchange_hurry(struct exchange *x, uint64_t within_us)
{
    atomic_store(&x->hurried, true);
    (void)conn_works(x->conn, server_now_us(x->server) + within_us);
}

bool exchange_replied(const struct exchange *x)
{
    return atomic_load(&x->state) == REPLIED;
}

/* --- the life of an exchange ------------------------------------------------------------------ */

/* True if reading the rest of the body of an answered request is worth keeping the connection. */
static bool may_swallow(const struct exchange *x)
{
    return !x->resp.close && x->body_length != BODY_LENGTH_UNKNOWN &&
           x->body_length - x->bytes_in <= SWALLOW_MAX && exchange_header(x, "Expect") == NULL;
}

/* Drops the rest of the body as it comes. When room is short, such connections are closed first. */
static void swallow(struct exchange *x)
{
    x->swallow = true;
    conn_unwanted(x->conn, x->started_us + GRACE_US);
}

/*
 * True if the client has closed its side. libmicrohttpd learns this from an edge of epoll, and
 * misses it if it comes together with the last bytes; the connection would stay until its deadline.
 * With TLS it reads until EAGAIN and misses nothing, and an empty socket may hide buffered bytes.
 */
static bool has_ended(const struct exchange *x)
{
    char byte;

    return conn_tls(x->conn) == NULL &&
           recv(conn_fd(x->conn), &byte, 1, MSG_PEEK | MSG_DONTWAIT) == 0;
}

/*
 * True if the client closed its side before the end of the body. A chunked body does not count, as
 * libmicrohttpd may hold its end in a buffer.
 */
static bool is_cut(const struct exchange *x)
{
    return x->body_length != BODY_LENGTH_UNKNOWN && x->bytes_in < x->body_length && has_ended(x);
}

/*
 * True until libmicrohttpd itself looks at the connection again. exchange_go_on() may still be at
 * work on x until then, so a further chunk must not be handled, whatever `flow` says.
 */
bool server_is_suspended(struct MHD_Connection *connection)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_SUSPENDED);

    return info != NULL && info->suspended != MHD_NO;
}

/* Passes the header to the handler. libmicrohttpd repeats a first call that suspends. */
static enum MHD_Result dispatch(struct exchange *x)
{
    struct server *s = x->server;

    x->begins_again = false;
    identify_peer(x);
    s->opts.handler.begin(s->opts.ctx, x);
    if (x->begins_again) {
        pause_body(x);
        return MHD_YES;
    }
    if (x->expectation != NULL) /* only now, as a signature may cover it */
        x->expectation[0] = '0';
    if (!exchange_replied(x))
        return x->body_length == 0 || conn_receives(x->conn, body_slow_us(x)) ? MHD_YES : MHD_NO;
    if (x->body_length == 0 && !x->resp.close) {
        x->ended = true;
        return MHD_YES; /* the last call follows at once */
    }
    if (may_swallow(x)) {
        swallow(x);
        return MHD_YES;
    }
    if (x->body_length > 0)
        conn_linger(x->conn);
    return queue(x);
}

/*
 * If a request without a body gets no 100 Continue, botocore takes its response for that of the
 * connection's next request. libmicrohttpd 0.9 sends one and 1.0 does not, so we hide the
 * expectation from it, and do. Returns false if the connection is lost.
 */
static bool continue_if_empty(struct exchange *x)
{
    const char *expect = x->body_length == 0 ? exchange_header(x, "Expect") : NULL;

    if (expect == NULL || x->is_http_1_0 || strcasecmp(expect, "100-continue") != 0)
        return true;
    x->expectation = (char *)(uintptr_t)expect;
    return exchange_send(x, span_str("HTTP/1.1 100 Continue\r\n\r\n"));
}

/* Counts the request as under way. False if server_drain() no longer waits for new ones. */
static bool admit(struct exchange *x)
{
    struct server *s = x->server;

    pthread_mutex_lock(&s->lock);
    x->begun = atomic_load(&s->draining) != DRAIN_ALL;
    s->n_exchanges += x->begun;
    pthread_mutex_unlock(&s->lock);
    return x->begun;
}

static enum MHD_Result begin(struct exchange *x, const char *url, const char *method,
                             const char *version)
{
    struct server *s = x->server;
    const char *why;

    snprintf(x->method, sizeof(x->method), "%s", method);
    x->is_http_1_0 = strcmp(version, MHD_HTTP_VERSION_1_0) == 0;
    conn_set_head(x->conn, is_head(x));
    why = check_framing(x, url, method, version);
    if (!conn_works(x->conn, 0))
        return MHD_NO;
    if (header_cost(x) > HEADER_MAX) {
        struct response r = {0};

        s->opts.problem(&r, 431, "the header is too long");
        exchange_reply(x, &r);
        return refuse_by_hand(x);
    }
    if (why != NULL) {
        struct response r = {.close = true};

        s->opts.problem(&r, 400, "%s", why);
        exchange_reply(x, &r);
    } else if (lacks_tls(x)) {
        struct response r = {.close = true};

        s->opts.problem(&r, 426, "this port requires TLS: use https://");
        response_header(&r, "Upgrade", "TLS/1.2, HTTP/1.1");
        exchange_reply(x, &r);
    }
    if (exchange_replied(x)) {
        conn_linger(x->conn);
        return queue(x);
    }
    if (!admit(x))
        return MHD_NO;
    MHD_get_connection_values_n(x->connection, MHD_HEADER_KIND, trim_header, NULL);
    return continue_if_empty(x) ? dispatch(x) : MHD_NO;
}

static enum MHD_Result part(struct exchange *x, struct span data)
{
    struct server *s = x->server;

    x->bytes_in += data.len;
    if (x->swallow)
        return MHD_YES;
    if (!conn_receives(x->conn, body_slow_us(x)) || !server_hold(s))
        return MHD_NO;
    s->opts.handler.part(s->opts.ctx, x, data);
    if (x->pausing) { /* nothing may end x before exchange_go_on() */
        pause_body(x);
        return MHD_YES;
    }
    server_release(s);
    if (!exchange_replied(x))
        return is_cut(x) ? MHD_NO : MHD_YES;
    if (may_swallow(x)) {
        swallow(x);
        return MHD_YES;
    }
    return refuse_by_hand(x);
}

/*
 * Returns true if this last call of a request does not count, because libmicrohttpd will repeat it
 * at once. Only after the first one does libmicrohttpd (0.9.75) note that there is nothing more to
 * read. If we suspended the connection in that call, libmicrohttpd would read from it again when it
 * is resumed, and close it without the answer if the client has closed its side. Suspended in a
 * later call, the connection is looked at again only after the answer, and closed in time. Nodes
 * and mounts never close their side early, so their requests skip the detour.
 */
static bool comes_again(struct exchange *x)
{
    if (x->kept || x->n_last_calls == 2)
        return false;
    if (++x->n_last_calls == 1)
        return true;
    if (!has_ended(x))
        return false;
    MHD_suspend_connection(x->connection);
    MHD_resume_connection(x->connection);
    return true;
}

static enum MHD_Result finish(struct exchange *x)
{
    struct server *s = x->server;
    enum exchange_state running = RUNNING;

    if (comes_again(x))
        return MHD_YES;
    if (exchange_replied(x))
        return padding_finish(x) ? MHD_NO : queue(x);
    if (!conn_works(x->conn, 0) || !server_hold(s)) /* the operation has its own time limit */
        return MHD_NO;
    assert(!x->ended);
    x->ended = true;
    s->opts.handler.end(s->opts.ctx, x);
    if (exchange_replied(x)) {
        server_release(s);
        return queue(x);
    }
    MHD_suspend_connection(x->connection);
    if (!atomic_compare_exchange_strong(&x->state, &running, WAITING)) {
        MHD_resume_connection(x->connection);
        server_release(s);
    }
    return MHD_YES;
}

enum MHD_Result exchange_on_request(void *cls, struct MHD_Connection *connection, const char *url,
                                    const char *method, const char *version, const char *data,
                                    size_t *data_len, void **context)
{
    struct exchange *x = *context;
    struct span piece;

    (void)cls;
    if (x == NULL || x->conn == NULL)
        return MHD_NO; /* out of memory */
    if (x->connection == NULL) {
        x->connection = connection;
        return begin(x, url, method, version);
    }
    if (x->begins_again)
        return dispatch(x);
    if (*data_len == 0)
        return finish(x);
    if (server_is_suspended(connection))
        return MHD_YES; /* a further chunk after the pause: it is delivered again later */
    piece = span_of(data, *data_len);
    *data_len = 0;
    return part(x, piece);
}

/*
 * Copies the URI, and ends libmicrohttpd's own at the '?', since we parse queries ourselves: if it
 * (0.9.75) runs out of memory for its notes on one, it may never call exchange_on_completed(), or
 * crash while it is being stopped.
 */
void *exchange_on_uri(void *cls, const char *uri, struct MHD_Connection *connection)
{
    struct server *s = cls;
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT);
    size_t len = uri == NULL ? 0 : strlen(uri);
    struct exchange *x = calloc(1, sizeof(*x) + len + 1);
    char *query = uri == NULL ? NULL : strchr((char *)(uintptr_t)uri, '?');

    if (x != NULL && len > 0)
        memcpy(x->target, uri, len);
    if (query != NULL)
        query[1] = '\0';
    if (x == NULL)
        return NULL;
    x->server = s;
    x->conn = info == NULL ? NULL : info->socket_context;
    x->started_us = server_now_us(s);
    x->target_len = len;
    x->path_len = strcspn(x->target, "?");
    if (x->conn != NULL)
        conn_reads_header(x->conn, x->started_us + HEADER_LIMIT_US);
    return x;
}

/* Logs a request that timed out or was shed, and records the 408 if it got one. */
static void report_cut(struct exchange *x)
{
    enum conn_cut why = conn_why_cut(x->conn);
    const char *text = conn_cut_text(why);

    if (why == CUT_NONE)
        return;
    if (!x->queued)
        x->status = 408;
    log_event(EVENT_REQUEST_TIMEOUT, "method=%s path=%s reason=%s", log_text(x->method),
              log_quote(x->target, x->path_len), log_text(text));
}

void exchange_on_completed(void *cls, struct MHD_Connection *connection, void **context,
                           enum MHD_RequestTerminationCode code)
{
    struct server *s = cls;
    struct exchange *x = *context;

    (void)connection;
    if (x == NULL)
        return;
    *context = NULL;
    if (x->queued && code != MHD_REQUEST_TERMINATED_COMPLETED_OK)
        x->status = 0;
    if (x->conn != NULL) {
        if (conn_tls(x->conn) != NULL)
            tls_flush(conn_tls(x->conn));
        conn_set_head(x->conn, false);
        /* Were it shut down as idle, a sender whose window is closed would hang for a minute. */
        if (conn_lingers(x->conn))
            (void)conn_works(x->conn, server_now_us(s) + IDLE_LIMIT_US);
        else
            conn_waits(x->conn, server_now_us(s) + IDLE_LIMIT_US);
        report_cut(x);
    }
    if (x->begun) {
        s->opts.handler.gone(s->opts.ctx, x);
        pthread_mutex_lock(&s->lock);
        s->n_exchanges--;
        s->n_kept -= x->kept;
        s->n_answering -= x->answering;
        pthread_cond_signal(&s->drained);
        pthread_mutex_unlock(&s->lock);
    }
    response_fini(&x->resp);
    buf_fini(&x->added_headers);
    padding_free(x->padding);
    free(x);
}

/* --- accessors for handlers ------------------------------------------------------------------- */

const char *exchange_method(const struct exchange *x)
{
    return x->method;
}

struct span exchange_path(const struct exchange *x)
{
    return span_of(x->target, x->path_len);
}

struct span exchange_query(const struct exchange *x)
{
    if (x->path_len == x->target_len)
        return span_of(NULL, 0);
    return span_of(x->target + x->path_len + 1, x->target_len - x->path_len - 1);
}

const char *exchange_header(const struct exchange *x, const char *name)
{
    return MHD_lookup_connection_value(x->connection, MHD_HEADER_KIND, name);
}

struct visitor {
    exchange_header_fn *visit;
    void *arg;
};

static enum MHD_Result visit_header(void *cls, enum MHD_ValueKind kind, const char *name,
                                    const char *value)
{
    struct visitor *v = cls;

    (void)kind;
    v->visit(v->arg, name, value);
    return MHD_YES;
}

void exchange_headers(const struct exchange *x, exchange_header_fn *visit, void *arg)
{
    MHD_get_connection_values(x->connection, MHD_HEADER_KIND, visit_header,
                              &(struct visitor){visit, arg});
}

struct count {
    const char *name;
    unsigned n;
};

static enum MHD_Result count_header(void *cls, enum MHD_ValueKind kind, const char *name,
                                    const char *value)
{
    struct count *c = cls;

    (void)kind;
    (void)value;
    c->n += strcasecmp(name, c->name) == 0;
    return MHD_YES;
}

unsigned exchange_header_count(const struct exchange *x, const char *name)
{
    struct count c = {.name = name};

    MHD_get_connection_values(x->connection, MHD_HEADER_KIND, count_header, &c);
    return c.n;
}

struct list_header {
    const char *name;
    struct buf *out;
};

static enum MHD_Result join_header(void *cls, enum MHD_ValueKind kind, const char *name,
                                   const char *value)
{
    struct list_header *l = cls;

    (void)kind;
    if (value == NULL || strcasecmp(name, l->name) != 0)
        return MHD_YES;
    if (l->out->len > 0)
        buf_add_str(l->out, ", ");
    buf_add_str(l->out, value);
    return MHD_YES;
}

void exchange_header_list(const struct exchange *x, const char *name, struct buf *out)
{
    struct list_header l = {name, out};

    MHD_get_connection_values(x->connection, MHD_HEADER_KIND, join_header, &l);
}

uint64_t exchange_body_length(const struct exchange *x)
{
    return x->body_length;
}

bool exchange_has_length(const struct exchange *x)
{
    return x->has_length;
}

bool exchange_is_tls(const struct exchange *x)
{
    return conn_tls(x->conn) != NULL;
}

const struct peer *exchange_peer(const struct exchange *x)
{
    return conn_peer(x->conn);
}

int exchange_peer_uid(const struct exchange *x, struct socket_owners *owners, uid_t *out)
{
    return conn_peer_uid(x->conn, owners, out);
}

bool exchange_may_block(const struct exchange *x)
{
    return !x->on_standby;
}

uint64_t exchange_started_us(const struct exchange *x)
{
    return x->started_us;
}

unsigned exchange_connections(const struct exchange *x)
{
    return conns_count(x->server->conns);
}

void exchange_shed_slow(struct exchange *x)
{
    conns_shed_slow(x->server->conns);
}

uint64_t exchange_slow_us(const struct exchange *x)
{
    return conn_slow_us(x->conn, GRACE_US);
}

void exchange_shed(struct exchange *x)
{
    conn_shed(x->conn);
}

void exchange_keep_connection(struct exchange *x)
{
    conn_keep(x->conn);
    if (x->kept)
        return;
    x->kept = true;
    pthread_mutex_lock(&x->server->lock);
    x->server->n_kept++;
    pthread_mutex_unlock(&x->server->lock);
}

void exchange_set_user(struct exchange *x, void *user)
{
    x->user = user;
}

void *exchange_user(const struct exchange *x)
{
    return x->user;
}

unsigned exchange_status(const struct exchange *x)
{
    return x->status;
}

uint64_t exchange_bytes_in(const struct exchange *x)
{
    return x->bytes_in;
}

uint64_t exchange_bytes_out(const struct exchange *x)
{
    return x->bytes_out;
}
