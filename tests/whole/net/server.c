/*
 * server.c - replaces the sockets of node/http: listener.c, server.c and exchange.c. Each request
 * gets a thread in the node's process, which calls the real handler.
 */
#include "node/http/server.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/minmax.h"
#include "node/http/listener.h"
#include "tests/whole/net/connection.h"

#define ADDRESSES_MAX 32U
#define HEADERS_MAX 8U
#define PART_LEN (32U << 10)

static struct address {
    char text[32];
    const struct vt_machine *machine;
    struct listener *listener; /* NULL: nobody has bound it now */
} addresses[ADDRESSES_MAX];
static unsigned n_addresses;

struct listener {
    struct address *address;
    struct vt_process *process;
    struct vt_exit_hook exit_hook;
    enum { LISTENER_BOUND, LISTENER_QUEUES, LISTENER_SERVES, LISTENER_CLOSED } state;
    struct server *server;
    struct list exchanges; /* queued or being served */
};

struct server {
    struct server_opts opts;
    bool is_closing;
    struct vt_queue closer; /* woken when an exchange has gone */
};

struct exchange {
    struct list link;
    struct listener *listener;
    struct connection *connection;
    struct {
        const char *name, *value;
    } headers[HEADERS_MAX];
    unsigned n_headers;
    struct peer peer;
    void *user;
    uint64_t started_us, n_in, n_out;
    enum { FLOWING, PAUSED, DEFERRED } flow;
    bool was_deferred, is_woken, is_replied;
    struct buf added_headers;
    struct response response;
    struct vt_queue thread;
};

/* --- serving one request --- */

static void parse_headers(struct exchange *x)
{
    char *at = (char *)x->connection->headers.data;

    for (char *end; (end = strchr(at, '\n')) != NULL; at = end + 1) {
        char *colon = strchr(at, ':');

        assert(x->n_headers < HEADERS_MAX && colon != NULL && colon < end);
        *colon = *end = '\0';
        x->headers[x->n_headers].name = at;
        x->headers[x->n_headers++].value = colon + 2;
    }
}

static void identify_peer(struct exchange *x)
{
    const char *label = exchange_header(x, LABEL_HEADER);

    if (label != NULL)
        label_parse(span_str(label), &x->peer.label);
    peer_finish(&x->peer);
}

static void await_wake(struct exchange *x)
{
    while (!x->is_woken)
        (void)vt_wait(&x->thread, VT_NEVER);
    x->is_woken = false;
}

static void call_handler(struct exchange *x, const struct server_opts *opts)
{
    struct span body = buf_span(&x->connection->body);

    for (opts->handler.begin(opts->ctx, x); x->flow == DEFERRED;
         opts->handler.begin(opts->ctx, x)) {
        await_wake(x);
        x->flow = FLOWING;
        x->was_deferred = true;
    }
    while (!x->is_replied && x->n_in < body.len) {
        struct span part = span_of(body.data + x->n_in, min_u64(body.len - x->n_in, PART_LEN));

        x->n_in += part.len;
        opts->handler.part(opts->ctx, x, part);
        if (x->flow == PAUSED)
            await_wake(x);
        x->flow = FLOWING;
    }
    if (!x->is_replied)
        opts->handler.end(opts->ctx, x);
    while (!x->is_replied)
        (void)vt_wait(&x->thread, VT_NEVER);
}

static enum connection_end read_body(struct exchange *x)
{
    const struct response *r = &x->response;
    struct connection *c = x->connection;
    uint8_t part[PART_LEN];

    while (x->n_out < r->body_len) {
        int64_t n;

        if (connection_is_closed(c) || x->listener->server->is_closing)
            return END_RESET;
        x->is_woken = false;
        n = r->read(r->read_arg, x->n_out, part, min_u64(sizeof(part), r->body_len - x->n_out));
        if (n < 0)
            return n == RESPONSE_END ? END_COMPLETE : END_RESET;
        if (n == 0)
            await_wake(x);
        x->n_out += (uint64_t)n;
        if (n > 0)
            x->listener->server->opts.handler.sent(x->listener->server->opts.ctx, x, x->n_out);
        buf_add(&c->unsent, part, (size_t)n);
        if (n > 0 && c->is_stream) {
            buf_add(&c->parts, &(struct stream_part){vt_now(), (size_t)n},
                    sizeof(struct stream_part));
            vt_wake(&c->wire);
        }
    }
    return END_COMPLETE;
}

static enum connection_end send_response(struct exchange *x)
{
    const struct response *r = &x->response;
    struct connection *c = x->connection;
    const char *name, *value;

    c->status = r->status;
    for (size_t at = 0; response_next_header(r, &at, &name, &value);)
        buf_addf(&c->response_headers, "%s: %s\n", name, value);
    if (strcmp(exchange_method(x), "HEAD") == 0 || r->status == 304)
        return END_COMPLETE;
    if (r->read != NULL)
        return read_body(x);
    buf_add_span(&c->unsent, buf_span(&r->text));
    buf_add_span(&c->unsent, value_span(r->value));
    x->n_out = c->unsent.len;
    return END_COMPLETE;
}

static void end_connection(struct exchange *x, enum connection_end end)
{
    x->connection->end = end;
    vt_wake(&x->connection->wire);
}

static void exchange_free(struct exchange *x)
{
    list_remove(&x->link);
    connection_unref(x->connection);
    buf_fini(&x->added_headers);
    free(x);
}

static void serve(void *arg)
{
    struct exchange *x = arg;
    struct server *s = x->listener->server;

    x->started_us = s->opts.clock->mono_us(s->opts.clock);
    parse_headers(x);
    identify_peer(x);
    call_handler(x, &s->opts);
    end_connection(x, send_response(x));
    s->opts.handler.gone(s->opts.ctx, x);
    response_fini(&x->response);
    exchange_free(x);
    vt_wake(&s->closer);
}

/* --- listener.h --- */

static struct address *address_find(const char *text)
{
    for (unsigned i = 0; i < n_addresses; i++)
        if (strcmp(addresses[i].text, text) == 0)
            return &addresses[i];
    return NULL;
}

const struct vt_machine *server_machine_at(const char *addr)
{
    const struct address *a = address_find(addr);

    return a != NULL ? a->machine : NULL;
}

int server_accept(struct connection *c)
{
    struct listener *l = address_find((const char *)c->addr.data)->listener;
    struct exchange *x;

    if (l == NULL || l->state == LISTENER_BOUND || l->state == LISTENER_CLOSED)
        return -ECONNREFUSED;
    x = malloc(sizeof(*x));
    assert(x != NULL);
    *x = (struct exchange){.listener = l, .connection = c};
    (void)snprintf(x->peer.addr, sizeof(x->peer.addr), "%s", c->client->machine->name);
    c->n_refs++;
    list_insert(&l->exchanges, &x->link);
    if (l->state == LISTENER_SERVES)
        vt_spawn_in(l->process, "exchange", serve, x);
    return 0;
}

/* Cuts the connections that no thread will serve any more. */
static void close_listener(struct vt_exit_hook *hook)
{
    struct listener *l = container_of(hook, struct listener, exit_hook);

    l->address->listener = NULL;
    for (struct list *at = l->exchanges.next, *next; at != &l->exchanges; at = next) {
        struct exchange *x = container_of(at, struct exchange, link);

        next = at->next;
        if (x->connection->end == END_NONE)
            end_connection(x, net_has_power(l->process->machine) ? END_RESET : END_SILENT);
        exchange_free(x);
    }
}

int listener_bind(const char *host, uint16_t port, struct listener **out, struct err *err)
{
    struct vt_process *p = vt_process();
    char text[sizeof(addresses[0].text)];
    struct address *a;

    (void)snprintf(text, sizeof(text), "%s:%u", host, port);
    if (strcmp(host, p->machine->name) != 0)
        return err_set(err, -EADDRNOTAVAIL, "%s is not this machine", host);
    a = address_find(text);
    if (a == NULL) {
        assert(n_addresses < ADDRESSES_MAX);
        a = &addresses[n_addresses++];
        memcpy(a->text, text, sizeof(text));
        a->machine = p->machine;
    }
    if (a->listener != NULL)
        return err_set(err, -EADDRINUSE, "%s is in use", text);
    *out = a->listener = malloc(sizeof(*a->listener));
    assert(*out != NULL);
    **out = (struct listener){.address = a, .process = p, .exit_hook.fn = close_listener};
    list_init(&a->listener->exchanges);
    vt_on_exit(p, &a->listener->exit_hook);
    return 0;
}

void listener_addresses(const struct listener *l, struct buf *out)
{
    buf_add_str(out, l->address->text);
}

int listener_listen(struct listener *l, struct err *err)
{
    (void)err;
    l->state = LISTENER_QUEUES;
    return 0;
}

void listener_free(struct listener *l)
{
    if (l == NULL)
        return;
    list_remove(&l->exit_hook.link);
    close_listener(&l->exit_hook);
    free(l);
}

/* --- server.h: the server --- */

unsigned server_front_threads(void)
{
    return 1;
}

int server_open(const struct server_opts *opts, struct server **out, struct err *err)
{
    struct listener *l = opts->listener;

    (void)err;
    *out = l->server = malloc(sizeof(*l->server));
    assert(*out != NULL);
    **out = (struct server){.opts = *opts};
    l->state = LISTENER_SERVES;
    for (struct list *at = l->exchanges.next; at != &l->exchanges; at = at->next)
        vt_spawn("exchange", serve, container_of(at, struct exchange, link));
    return 0;
}

static void await_exchanges(struct server *s, uint64_t until_us)
{
    s->opts.listener->state = LISTENER_CLOSED;
    while (!list_empty(&s->opts.listener->exchanges) && vt_wait(&s->closer, until_us))
        continue;
}

void server_drain(struct server *s, unsigned timeout_s)
{
    await_exchanges(s, vt_now() + timeout_s * VT_S);
}

void server_close(struct server *s)
{
    if (s == NULL)
        return;
    s->is_closing = true;
    await_exchanges(s, VT_NEVER);
    listener_free(s->opts.listener);
    free(s);
}

/* --- server.h: the request --- */

const char *exchange_method(const struct exchange *x)
{
    return (const char *)x->connection->method.data;
}

struct span exchange_path(const struct exchange *x)
{
    const char *target = (const char *)x->connection->target.data;

    return span_of(target, strcspn(target, "?"));
}

struct span exchange_query(const struct exchange *x)
{
    const char *mark = strchr((const char *)x->connection->target.data, '?');

    return mark != NULL ? span_str(mark + 1) : span_of(NULL, 0);
}

/* No simulated client sends a header twice. */
const char *exchange_header(const struct exchange *x, const char *name)
{
    for (unsigned i = 0; i < x->n_headers; i++)
        if (strcasecmp(x->headers[i].name, name) == 0)
            return x->headers[i].value;
    return NULL;
}

void exchange_headers(const struct exchange *x, exchange_header_fn *visit, void *arg)
{
    for (unsigned i = 0; i < x->n_headers; i++)
        visit(arg, x->headers[i].name, x->headers[i].value);
}

unsigned exchange_header_count(const struct exchange *x, const char *name)
{
    return exchange_header(x, name) != NULL;
}

void exchange_header_list(const struct exchange *x, const char *name, struct buf *out)
{
    const char *value = exchange_header(x, name);

    if (value != NULL)
        buf_add_str(out, value);
}

uint64_t exchange_body_length(const struct exchange *x)
{
    return x->connection->body.len;
}

bool exchange_has_length(const struct exchange *x)
{
    return exchange_method(x)[0] == 'P'; /* PUT or POST */
}

bool exchange_is_tls(const struct exchange *x)
{
    (void)x;
    return false;
}

const struct peer *exchange_peer(const struct exchange *x)
{
    return &x->peer;
}

/* Simulated clients are on other machines. */
int exchange_peer_uid(const struct exchange *x, struct socket_owners *owners, uid_t *out)
{
    (void)x;
    (void)owners;
    (void)out;
    return -EREMOTE;
}

bool exchange_may_block(const struct exchange *x)
{
    (void)x;
    return true;
}

uint64_t exchange_started_us(const struct exchange *x)
{
    return x->started_us;
}

unsigned exchange_connections(const struct exchange *x)
{
    (void)x;
    return 1;
}

void exchange_shed_slow(struct exchange *x)
{
    (void)x;
}

uint64_t exchange_slow_us(const struct exchange *x)
{
    (void)x;
    return UINT64_MAX; /* the connection buffers whole bodies */
}

void exchange_shed(struct exchange *x)
{
    (void)x;
}

void exchange_keep_connection(struct exchange *x)
{
    (void)x;
}

void exchange_pause(struct exchange *x)
{
    x->flow = PAUSED;
}

void exchange_go_on(struct exchange *x)
{
    exchange_wake(x);
}

bool exchange_defer(struct exchange *x)
{
    if (x->n_in == 0 && x->listener->server->is_closing)
        return false;
    x->flow = x->n_in == 0 ? DEFERRED : PAUSED;
    return true;
}

bool exchange_was_deferred(const struct exchange *x)
{
    return x->was_deferred;
}

void exchange_set_user(struct exchange *x, void *user)
{
    x->user = user;
}

void *exchange_user(const struct exchange *x)
{
    return x->user;
}

/* --- server.h: the response --- */

void exchange_reply(struct exchange *x, struct response *r)
{
    assert(!x->is_replied);
    x->response = *r;
    *r = (struct response){0};
    buf_add_span(&x->response.headers, buf_span(&x->added_headers));
    x->is_replied = true;
    vt_wake(&x->thread);
}

bool exchange_replied(const struct exchange *x)
{
    return x->is_replied;
}

void exchange_add_headers(struct exchange *x, const struct response *r)
{
    buf_add_span(&x->added_headers, buf_span(&r->headers));
}

void exchange_pad(struct exchange *x, struct response *start)
{
    (void)x;
    response_fini(start);
}

void exchange_wake(struct exchange *x)
{
    x->is_woken = true;
    vt_wake(&x->thread);
}

void exchange_hurry(struct exchange *x, uint64_t within_us)
{
    (void)x, (void)within_us; /* the wire takes all bytes at once */
}

unsigned exchange_status(const struct exchange *x)
{
    return x->connection->end == END_COMPLETE ? x->response.status : 0;
}

uint64_t exchange_bytes_in(const struct exchange *x)
{
    return x->n_in;
}

uint64_t exchange_bytes_out(const struct exchange *x)
{
    return x->n_out;
}
