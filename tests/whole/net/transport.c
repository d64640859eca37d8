/* transport.c - replaces transport_http.c and http_request.c, the product's two HTTP clients. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "common/proto/status.h"
#include "common/transport/http_request.h"
#include "common/transport/resolver.h"
#include "common/transport/transport_http.h"
#include "tests/whole/net/connection.h"

#define HEADERS_LEN_MAX 512U

struct client {
    struct transport base;
    struct loop loop;
    const struct config *cfg;
    const struct membership *membership;
    const struct credentials *credentials;
    unsigned rerouted_node;
    const char *rerouted_addr; /* NULL: none */
    enum { CLIENT_OPEN, CLIENT_ISOLATED, CLIENT_CLOSING } state;
    struct list requests;
};

/* A call or a stream under way. */
struct request {
    struct list link;
    struct client *client;
    struct call *call;
    struct stream *stream;
    struct connection *connection; /* NULL: the call fails without one */
    struct timer timer;
    int verdict; /* the call's error when that timer fires; 0: its deadline decides */
};

/* Bytes on their way from the wire's thread to the loop. */
struct delivery {
    struct loop_job job;
    struct connection *connection;
    int result;
    struct buf bytes;
};

static struct client *client_of(struct transport *t)
{
    return container_of(t, struct client, base);
}

static const char *identification(const struct credentials *credentials, char *out, size_t cap)
{
    const struct credential_set *set = credentials_get(credentials);
    const char *lines[] = {set->authorization, set->label};
    size_t len = 0;

    out[0] = '\0';
    for (unsigned i = 0; i < 2; i++)
        if (lines[i] != NULL)
            len += (size_t)snprintf(out + len, cap - len, "%s\n", lines[i]);
    return out;
}

/* --- the end of a request --- */

static void request_free(struct request *rq)
{
    loop_timer_clear(&rq->client->loop, &rq->timer);
    list_remove(&rq->link);
    if (rq->connection != NULL) {
        rq->connection->arg = NULL;
        connection_abandon(rq->connection);
    }
    free(rq);
}

static void end_call(struct request *rq, int result, struct span response)
{
    const struct connection *c = rq->connection;
    struct call *call = rq->call;
    struct value answer = {0};
    int err = result == 401 ? -EACCES : result < 0 ? result : value_copy(response, &answer);

    if (err == 0 && answer.blob == NULL)
        answer.blob = blob_new(0);
    call->carrier = NULL;
    call->is_remote = err == 0 && c->server != c->client->machine;
    request_free(rq);
    call->done(call, err, answer.blob);
}

static void end_stream(struct request *rq, int result)
{
    int err = result > 0 ? status_to_errno((unsigned)result) : result;
    struct stream *s = rq->stream;

    s->priv = NULL;
    request_free(rq);
    s->ended(s, err == 0 && result != 200 ? -EPROTO : err);
}

static void on_timer(struct timer *timer)
{
    struct request *rq = container_of(timer, struct request, timer);

    if (rq->verdict == 0 && transport_now_us(&rq->client->base) < rq->call->deadline_us)
        loop_timer_set(&rq->client->loop, timer, rq->call->deadline_us);
    else
        end_call(rq, rq->verdict != 0 ? rq->verdict : -ETIMEDOUT, span_of(NULL, 0));
}

static void fail_soon(struct request *rq, int err)
{
    rq->verdict = err;
    loop_timer_set(&rq->client->loop, &rq->timer, 0);
}

/* Each callback may end the request, which clears c->arg. */
static void on_delivery(struct loop_job *job)
{
    struct delivery *d = container_of(job, struct delivery, job);
    struct connection *c = d->connection;
    struct request *rq = c->arg;

    if (rq != NULL && rq->call != NULL) {
        end_call(rq, d->result, buf_span(&d->bytes));
    } else if (rq != NULL) {
        if (d->bytes.len > 0 && c->status == 200)
            rq->stream->data(rq->stream, buf_span(&d->bytes));
        if (d->result != 0 && c->arg != NULL)
            end_stream(rq, d->result);
    }
    connection_unref(c);
    buf_fini(&d->bytes);
    free(d);
}

static void deliver(struct connection *c, int result, struct buf *bytes)
{
    struct request *rq = c->arg;
    struct delivery *d = malloc(sizeof(*d));

    assert(d != NULL);
    *d = (struct delivery){{.fn = on_delivery}, c, result, *bytes};
    *bytes = (struct buf){0};
    c->n_refs++;
    loop_post(&rq->client->loop, &d->job);
}

/* --- the beginning of a request --- */

/* NULL: the node cannot be called. */
static const char *address_of(const struct client *cl, unsigned node)
{
    const struct layout *l =
        cl->membership != NULL ? membership_layout(cl->membership) : cl->cfg->layout;

    if (cl->rerouted_addr != NULL && node == cl->rerouted_node)
        return cl->rerouted_addr;
    if (node >= l->n_nodes || cl->state == CLIENT_ISOLATED)
        return NULL;
    return config_locate(cl->cfg, l, node)->addr;
}

static struct request *request_new(struct client *cl)
{
    struct request *rq = malloc(sizeof(*rq));

    assert(rq != NULL);
    *rq = (struct request){.client = cl, .timer.fire = on_timer};
    list_insert(&cl->requests, &rq->link);
    return rq;
}

static void request_connect(struct request *rq, struct net_request request)
{
    char headers[HEADERS_LEN_MAX];

    request.headers = identification(rq->client->credentials, headers, sizeof(headers));
    if (rq->stream != NULL && rq->stream->is_of_mount) { /* only such feeds carry recalls */
        size_t len = strlen(headers);

        (void)snprintf(headers + len, sizeof(headers) - len, MOUNT_STREAM_HEADER ": 1\n");
    }
    rq->connection = connection_new(&request);
    rq->connection->is_stream = rq->stream != NULL;
    rq->connection->is_feed = rq->stream != NULL && rq->stream->is_of_mount;
    rq->connection->deliver = deliver;
    rq->connection->arg = rq;
}

static void call_send(struct transport *t, struct call *c)
{
    struct client *cl = client_of(t);
    const char *addr = address_of(cl, c->node);
    struct request *rq = request_new(cl);

    rq->call = c;
    c->priv = rq;
    c->carrier = t;
    c->begun_us = 0;
    if (cl->state == CLIENT_CLOSING || addr == NULL) {
        fail_soon(rq, addr == NULL ? -EHOSTDOWN : -ECANCELED);
    } else if (c->deadline_us <= transport_now_us(t)) {
        fail_soon(rq, -ETIMEDOUT);
    } else {
        request_connect(rq, (struct net_request){addr, "POST", "/replica", .body = c->head});
        buf_add_span(&rq->connection->body, value_span(c->body));
        for (size_t i = 0; i < c->blocks.n; i++)
            buf_add_span(&rq->connection->body, value_span(c->blocks.pieces[i]));
        loop_timer_set(&cl->loop, &rq->timer, c->deadline_us);
    }
}

static uint64_t call_n_crossed(struct call *c)
{
    const struct request *rq = c->priv;

    return rq->connection != NULL ? rq->connection->n_crossed : 0;
}

static void call_abandon(struct call *c)
{
    fail_soon(c->priv, -ECANCELED);
}

static int stream_open(struct transport *t, struct stream *s)
{
    struct client *cl = client_of(t);
    const char *addr = address_of(cl, s->node);
    struct request *rq;

    if (cl->state == CLIENT_CLOSING || addr == NULL)
        return addr == NULL ? -EHOSTDOWN : -ENOMEM;
    s->priv = rq = request_new(cl);
    rq->stream = s;
    request_connect(rq, (struct net_request){.addr = addr, .method = "GET", .target = s->target});
    return 0;
}

static void stream_close(struct transport *t, struct stream *s)
{
    (void)t;
    if (s->priv != NULL)
        request_free(s->priv);
    s->priv = NULL;
}

static void timer_set(struct transport *t, struct timer *timer, uint64_t due_us)
{
    loop_timer_set(&client_of(t)->loop, timer, due_us);
}

static void timer_clear(struct transport *t, struct timer *timer)
{
    loop_timer_clear(&client_of(t)->loop, timer);
}

/* --- transport_http.h --- */

int transport_http_setup(void)
{
    return 0;
}

int transport_http_new(const struct config *cfg, struct clock *clock, struct workers *workers,
                       struct transport **out)
{
    static const struct transport_ops ops = {
        call_send, call_n_crossed, call_abandon, stream_open, stream_close, timer_set, timer_clear};
    struct client *cl = malloc(sizeof(*cl));

    (void)workers;
    assert(cl != NULL);
    *cl = (struct client){.base = {&ops, clock}, .cfg = cfg};
    list_init(&cl->requests);
    *out = &cl->base;
    return loop_init(&cl->loop, clock, NULL, NULL);
}

void transport_http_follow(struct transport *t, const struct membership *membership)
{
    client_of(t)->membership = membership;
}

int transport_http_reroute(struct transport *t, unsigned node, const char *addr, const char *name)
{
    (void)name;
    client_of(t)->rerouted_node = node;
    client_of(t)->rerouted_addr = addr;
    return 0;
}

void transport_http_isolate(struct transport *t)
{
    client_of(t)->state = CLIENT_ISOLATED;
}

void transport_http_secure(struct transport *t, const struct credentials *credentials)
{
    client_of(t)->credentials = credentials;
}

void transport_http_free(struct transport *t)
{
    struct client *cl;

    if (t == NULL)
        return;
    cl = client_of(t);
    cl->state = CLIENT_CLOSING;
    while (!list_empty(&cl->loop.jobs) || !list_empty(&cl->requests)) {
        struct request *rq = container_of(cl->requests.next, struct request, link);

        if (!list_empty(&cl->loop.jobs))
            loop_run_jobs(&cl->loop);
        else if (rq->call != NULL)
            end_call(rq, -ECANCELED, span_of(NULL, 0));
        else
            end_stream(rq, -ECANCELED);
    }
    loop_fini(&cl->loop);
    free(cl);
}

void transport_http_run(struct transport *t)
{
    loop_run(&client_of(t)->loop);
}

void transport_http_turn(struct transport *t, uint64_t until_us)
{
    loop_turn(&client_of(t)->loop, until_us);
}

void transport_http_stop(struct transport *t)
{
    loop_stop(&client_of(t)->loop);
}

void transport_http_post(struct transport *t, struct loop_job *job)
{
    loop_post(&client_of(t)->loop, job);
}

void transport_http_post_quietly(struct transport *t, struct loop_job *job)
{
    loop_post_quietly(&client_of(t)->loop, job);
}

/* --- resolver.h --- */

/* The simulated network routes by name. */
struct first_lookup resolver_first_lookup(const char *name)
{
    (void)name;
    return (struct first_lookup){.state = NAME_RESOLVED};
}

/* --- http_request.h --- */

int http_request(const char *addr, const struct credentials *credentials,
                 const struct http_request *request, struct buf *body, struct err *err)
{
    char headers[HEADERS_LEN_MAX];
    struct net_request sent = {addr, request->method, request->target,
                               identification(credentials, headers, sizeof(headers)),
                               request->json};
    struct net_response response;
    int status;

    if (request->authorization != NULL) {
        (void)snprintf(headers, sizeof(headers), "%s\n", request->authorization);
        sent.headers = headers;
    }
    status = net_fetch(&sent, request->timeout_ms * VT_MS, &response);
    if (request->tls_error != NULL)
        *request->tls_error = 0;
    buf_add_span(body, buf_span(&response.body));
    net_response_fini(&response);
    return status < 0 ? err_set(err, -EHOSTDOWN, "%s", strerror(-status)) : status;
}
