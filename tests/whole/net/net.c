/* net.c - the wire: delays, losses, partitions and the rates of links. */
#include "tests/whole/net/connection.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "common/transport/transport.h"

#define PACKET_LEN (16U << 10)
#define HTTP_HEAD_LEN 150U
#define DELAY_MIN_US 20U
#define CONNECT_LIMIT_S 3U /* as in curl_loop.c; a lost SYN is repeated each second */
#define LOST (-EPIPE)      /* the other side never learns of the message */

enum direction { TO_SERVER, TO_CLIENT };

struct link {
    unsigned mbit;
    uint64_t sending_until_us, receiving_until_us;
    uint64_t stream_lag_us;
    uint64_t response_us[VT_MACHINES_MAX]; /* see net_response_us(); by the number of the server */
    bool is_off, refuses_feeds;
    unsigned n_isolations;
    uint8_t n_blocks[VT_MACHINES_MAX]; /* by the number of the receiver */
};

const struct net_weather *(*net_local_weather)(const struct vt_machine *server, struct span request,
                                               bool is_request);
struct net_weather net_weather = {.delay_us = 200};
void (*net_on_arrival)(const struct net_arrival *a);
void (*net_on_slow_packet)(uint64_t queued_us);

static struct link links[VT_MACHINES_MAX];
static struct vt_queue blocked;
static struct vt_process *wire; /* its threads outlive both ends of a connection */

void net_set_rate(const struct vt_machine *m, unsigned mbit)
{
    links[m->number].mbit = mbit;
}

void net_set_stream_lag(const struct vt_machine *m, uint64_t us)
{
    links[m->number].stream_lag_us = us;
}

void net_refuse_feeds(const struct vt_machine *m, bool refuses)
{
    links[m->number].refuses_feeds = refuses;
}

void net_block(const struct vt_machine *from, const struct vt_machine *to, bool is_blocked)
{
    uint8_t *n = &links[from->number].n_blocks[to->number];

    assert(is_blocked || *n > 0);
    *n = (uint8_t)(is_blocked ? *n + 1 : *n - 1);
    vt_wake(&blocked);
}

void net_block_all(const struct vt_machine *m, bool is_blocked)
{
    unsigned *n = &links[m->number].n_isolations;

    assert(is_blocked || *n > 0);
    *n = is_blocked ? *n + 1 : *n - 1;
    vt_wake(&blocked);
}

void net_set_power(const struct vt_machine *m, bool is_on)
{
    links[m->number].is_off = !is_on;
    vt_wake(&blocked);
}

bool net_has_power(const struct vt_machine *m)
{
    return !links[m->number].is_off;
}

/* --- crossing --- */

static bool is_blocked(const struct vt_machine *from, const struct vt_machine *to)
{
    const struct link *out = &links[from->number], *in = &links[to->number];

    return from != to &&
           (out->n_blocks[to->number] + out->n_isolations + in->n_isolations > 0 || in->is_off);
}

bool net_connects(const struct vt_machine *a, const struct vt_machine *b)
{
    return !is_blocked(a, b) && !is_blocked(b, a);
}

uint64_t net_response_us(const struct vt_machine *client, const struct vt_machine *server)
{
    return links[client->number].response_us[server->number];
}

/* False: the client gave up first. What it had sent may still arrive, as TCP goes on trying. */
static bool await_path(const struct connection *c, const struct vt_machine *from,
                       const struct vt_machine *to)
{
    if (!is_blocked(from, to))
        return true;
    for (bool lingers = rng_chance(&vt_rng, 100); is_blocked(from, to);) {
        if (connection_is_closed(c) && !lingers)
            return false;
        (void)vt_wait(&blocked, vt_now() + 5 * VT_S);
    }
    return true;
}

/* Packets of all connections queue for a link in turn, so they share its rate. */
static void queue_packet(unsigned mbit, uint64_t *busy_until_us, uint64_t len)
{
    if (mbit == 0)
        return;
    *busy_until_us = max_u64(*busy_until_us, vt_now()) + len * 8 / mbit;
    (void)vt_wait(NULL, *busy_until_us);
}

static int suffer_weather(const struct connection *c, enum direction way)
{
    const struct net_weather *w =
        net_local_weather != NULL
            ? net_local_weather(c->server, buf_span(&c->body), way == TO_SERVER)
            : &net_weather;
    uint64_t delay_us = rng_between(&vt_rng, DELAY_MIN_US, max_u64(w->delay_us, DELAY_MIN_US));

    if (w->late > 0 && rng_chance(&vt_rng, w->late))
        delay_us += rng_below(&vt_rng, 1 + (w->late_max_us >> rng_below(&vt_rng, 10)));
    vt_sleep(delay_us);
    if (w->reset > 0 && rng_chance(&vt_rng, w->reset))
        return -ECONNRESET;
    return w->lost > 0 && !c->is_stream && rng_chance(&vt_rng, w->lost) ? LOST : 0;
}

/* 0, -ECONNRESET or LOST. */
static int cross(struct connection *c, enum direction way, struct span bytes)
{
    const struct vt_machine *from = way == TO_SERVER ? c->client->machine : c->server;
    const struct vt_machine *to = way == TO_SERVER ? c->server : c->client->machine;
    struct link *out = &links[from->number], *in = &links[to->number];
    int err;

    if (from == to) {
        vt_sleep(DELAY_MIN_US);
        return 0;
    }
    for (uint64_t left = bytes.len + HTTP_HEAD_LEN, n; left > 0; left -= n) {
        uint64_t queued_us;

        n = out->mbit != 0 || in->mbit != 0 ? min_u64(left, PACKET_LEN) : left;
        if (!await_path(c, from, to))
            return LOST;
        queued_us = vt_now();
        queue_packet(out->mbit, &out->sending_until_us, n);
        queue_packet(in->mbit, &in->receiving_until_us, n);
        if (net_on_slow_packet != NULL && vt_now() > queued_us && bytes.len >= CALL_LARGE_LEN)
            net_on_slow_packet(queued_us);
        if (way == TO_CLIENT || bytes.len >= CALL_LARGE_LEN)
            c->n_crossed += n;
        if (n < left && connection_is_closed(c))
            return LOST;
    }
    err = suffer_weather(c, way);
    vt_fingerprint_add(bytes);
    if (err == 0 && way == TO_CLIENT && !c->is_stream)
        in->response_us[from->number] = vt_now();
    if (err == 0 && net_on_arrival != NULL)
        net_on_arrival(&(struct net_arrival){from->name, to->name, (const char *)c->target.data,
                                             way == TO_SERVER, bytes});
    return err;
}

/* --- a connection's thread --- */

static void deliver(struct connection *c, int result, struct buf *bytes)
{
    if (result != LOST && !connection_is_closed(c))
        c->deliver(c, result, bytes);
    buf_fini(bytes);
}

/* Calls mostly find a connection open, but each stream makes its own. */
static int send_request(struct connection *c)
{
    const struct vt_machine *client = c->client->machine;
    int err;

    c->server = server_machine_at((const char *)c->addr.data);
    if (c->server == NULL || (c->is_feed && links[client->number].refuses_feeds))
        return -ECONNREFUSED;
    for (unsigned s = 1;
         c->is_stream && (is_blocked(client, c->server) || is_blocked(c->server, client)); s++) {
        vt_sleep(VT_S);
        if (s == CONNECT_LIMIT_S)
            return -ETIMEDOUT;
    }
    err = cross(c, TO_SERVER, buf_span(&c->body));
    if (err == 0 && server_accept(c) < 0)
        return cross(c, TO_CLIENT, span_of(NULL, 0)) == LOST ? LOST : -ECONNREFUSED;
    return err;
}

static void drop_front(struct buf *b, size_t len)
{
    b->len -= len;
    memmove(b->data, b->data + len, b->len);
}

/* Moves the parts that are due to *bytes. Returns when the next one is due, or VT_NEVER. */
static uint64_t take_due_parts(struct connection *c, struct buf *bytes)
{
    uint64_t lag_us = links[c->client->machine->number].stream_lag_us;
    struct stream_part part;

    while (c->parts.len > 0) {
        memcpy(&part, c->parts.data, sizeof(part));
        if (vt_now() < part.written_us + lag_us)
            return part.written_us + lag_us;
        buf_add(bytes, c->unsent.data, part.len);
        drop_front(&c->unsent, part.len);
        drop_front(&c->parts, sizeof(part));
    }
    return VT_NEVER;
}

/* Waits for the next bytes of a stream, or for the end of the response and all that is left. */
static void await_bytes(struct connection *c, struct buf *bytes)
{
    while (c->end == END_NONE) {
        uint64_t due_us = take_due_parts(c, bytes);

        if (bytes->len > 0)
            return;
        (void)vt_wait(&c->wire, due_us);
    }
    *bytes = c->unsent;
    c->unsent = (struct buf){0};
}

/* Leaves the last bytes in *bytes. Returns the status or an error. */
static int receive_response(struct connection *c, struct buf *bytes)
{
    for (;;) {
        enum connection_end end;
        int err;

        await_bytes(c, bytes);
        end = c->end;
        if (end == END_SILENT || connection_is_closed(c))
            return LOST;
        err = cross(c, TO_CLIENT, buf_span(bytes));
        if (err < 0 || end != END_NONE)
            return err < 0 ? err : end == END_RESET ? -ECONNRESET : (int)c->status;
        deliver(c, 0, bytes);
    }
}

static void carry(void *arg)
{
    struct connection *c = arg;
    struct buf bytes = {0};
    int result = send_request(c);

    if (result == 0)
        result = receive_response(c, &bytes);
    if (result < 0)
        buf_fini(&bytes);
    deliver(c, result, &bytes);
    c->is_abandoned |= result != LOST; /* so the server of a stream stops */
    connection_unref(c);
}

static void copy_string(struct buf *out, const char *text)
{
    buf_add(out, text, strlen(text) + 1);
}

struct connection *connection_new(const struct net_request *request)
{
    struct connection *c = malloc(sizeof(*c));

    assert(c != NULL);
    *c = (struct connection){.n_refs = 2, .client = vt_process()};
    copy_string(&c->addr, request->addr);
    copy_string(&c->method, request->method);
    copy_string(&c->target, request->target);
    copy_string(&c->headers, request->headers != NULL ? request->headers : "");
    buf_add_span(&c->body, request->body);
    if (wire == NULL)
        wire = vt_process_new(vt_machine_new("network"), false);
    vt_spawn_in(wire, "connection", carry, c);
    return c;
}

bool connection_is_closed(const struct connection *c)
{
    return c->is_abandoned || c->client->state == VT_ENDED;
}

void connection_abandon(struct connection *c)
{
    c->is_abandoned = true;
    connection_unref(c);
}

void connection_unref(struct connection *c)
{
    struct buf *bufs[] = {&c->addr, &c->method,           &c->target, &c->headers,
                          &c->body, &c->response_headers, &c->unsent, &c->parts};

    if (--c->n_refs > 0)
        return;
    for (size_t i = 0; i < sizeof(bufs) / sizeof(bufs[0]); i++)
        buf_fini(bufs[i]);
    free(c);
}

/* --- blocking requests --- */

struct fetch {
    struct net_response *response;
    int result;
    struct vt_queue waiter;
};

static void on_fetched(struct connection *c, int result, struct buf *bytes)
{
    struct fetch *f = c->arg;

    buf_add_span(&f->response->headers, buf_span(&c->response_headers));
    buf_add_span(&f->response->body, buf_span(bytes));
    f->result = result;
    vt_wake(&f->waiter);
}

int net_fetch(const struct net_request *request, uint64_t timeout_us, struct net_response *out)
{
    struct fetch f = {.response = out, .result = -ETIMEDOUT};
    struct connection *c = connection_new(request);

    *out = (struct net_response){0};
    c->deliver = on_fetched;
    c->arg = &f;
    (void)vt_wait(&f.waiter, vt_now() + timeout_us);
    connection_abandon(c);
    return f.result;
}

bool net_response_header(const struct net_response *r, const char *name, char *out, size_t cap)
{
    for (struct span rest = buf_span(&r->headers); rest.len > 0;) {
        struct span value = text_until(&rest, '\n'), key = text_until(&value, ':');

        if (key.len != strlen(name) || strncasecmp((const char *)key.data, name, key.len) != 0 ||
            value.len > cap)
            continue;
        memcpy(out, value.data + 1, value.len - 1); /* without the space */
        out[value.len - 1] = '\0';
        return true;
    }
    return false;
}

void net_response_fini(struct net_response *r)
{
    buf_fini(&r->headers);
    buf_fini(&r->body);
}
