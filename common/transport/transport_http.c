/*
 * transport_http.c - the transport over libcurl: one multi handle on a loop.
 *
 * Each call gets a request, which ends in done() whatever happens. The request is first `waiting`
 * for a place in one of its peer's lanes, then `running`: on a channel if it is small or has
 * blocks, and else as a transfer on an easy handle. A call that cannot even begin is `failed`, and
 * ends in the next turn of the loop, because done() must not come from inside send().
 *
 * The design keeps the cost per request low: each peer keeps easy handles with all options set, so
 * that a request sets only its body; deadlines are timers of our own, not curl's; and a
 * connection's socket stays in the epoll set between requests (see sockets.h).
 */
#include "common/transport/transport_http.h"

#include <assert.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "common/base/limits.h"
#include "common/base/minmax.h"
#include "common/io/gather.h"
#include "common/transport/curl_loop.h"
#include "common/transport/http_channel.h"
#include "common/transport/payload.h"
#include "common/transport/streams.h"

/* Connections of one loop to one node; further calls wait. */
#define SMALL_CONNECTIONS_MAX 32u
#define BULK_CONNECTIONS_MAX 16u
#define HELD_CONNECTIONS_MAX 32u
#define PEER_CONNECTIONS_MAX                                                                       \
    (SMALL_CONNECTIONS_MAX + BULK_CONNECTIONS_MAX + HELD_CONNECTIONS_MAX + 1)
#define SMALL_BODY_MAX (64u << 10) /* curl sends smaller bodies in one piece with the HTTP head */
#define RECEIVE_BUFFER_SIZE (128L << 10)
#define SEND_BUFFER_SIZE (256L << 10)
#define ENTRY_LEN_MAX (STORED_KEY_LEN_MAX + 256u)

_Static_assert(SMALL_BODY_MAX <= 64u << 10, "curl copies them into its own buffer");

struct http;

static void on_transfer(struct transfer *t, CURLcode code);

/* Bulk and held calls have connections of their own, so that no other call waits for them. */
struct lane {
    unsigned n_running, n_max;
    struct list waiting; /* calls, the oldest first */
};

/* A node at one address. It stays after the node has moved, for the calls under way. */
struct peer {
    struct http *http;
    struct peer *older;
    uint64_t addr_hash;
    struct origin origin;
    struct list idle; /* handles, the most recently used first */
    struct channel_pool channels;
    struct lane small, bulk, held;
    uint64_t failed_us; /* when a call last failed: the node may have a new address */
};

/* An easy handle with all options set that requests to its peer share. */
struct handle {
    struct transfer transfer;
    struct list link;
    CURL *easy;
    struct request *rq; /* NULL while idle */
};

enum request_state {
    REQUEST_WAITING,
    REQUEST_ON_CHANNEL, /* this and the next hold a place in the lane */
    REQUEST_IN_TRANSFER,
    REQUEST_RELEASED, /* its answer may still be on its way to the disk */
};

struct request {
    enum request_state state;
    struct http *http;
    struct peer *peer;
    struct lane *lane;
    struct call *call;
    struct channel_request on_channel;
    struct handle *handle; /* of its transfer */
    struct timer deadline;
    struct payload payload;
    struct gather *gather; /* of an answer too large for memory */
    bool full, paused;     /* the gather has no room; curl was told so */
    int err;               /* why our own callback stopped the transfer */
    uint64_t n_received;   /* bytes of the answer */
    bool again;            /* it was restarted on a fresh connection */
};

struct http {
    struct transport base;
    struct curl_loop curl;
    struct streams streams;
    const struct config *cfg;
    const struct membership *membership; /* NULL: the layout of cfg stays */
    unsigned n_peers;
    struct peer **peers;      /* by node; NULL until its first call */
    struct peer *newest_peer; /* heads the list of all */
    struct {
        unsigned node;
        const char *name;
        char *host; /* NULL: none */
        uint16_t port;
    } reroute;
    bool isolated;
    struct workers *workers; /* NULL: the loop itself writes to the disk */
    uint64_t answer_len_max;
    struct list running, failed; /* calls; priv of a failed one is its error */
    struct timer failed_timer;
    bool closing;
};

static struct http *http_of(struct transport *t)
{
    return container_of(t, struct http, base);
}

/* --- callbacks from curl ---------------------------------------------------------------------- */

static struct payload *payload_of(void *handle)
{
    return &((struct handle *)handle)->rq->payload;
}

static size_t on_read(char *out, size_t size, size_t n, void *arg)
{
    return payload_read(payload_of(arg), out, size * n);
}

/* Curl sends a body again if a connection that it had kept turns out to be closed. */
static int on_seek(void *arg, curl_off_t offset, int origin)
{
    if (origin != SEEK_SET || offset < 0 || payload_seek(payload_of(arg), (uint64_t)offset) < 0)
        return CURL_SEEKFUNC_FAIL;
    return CURL_SEEKFUNC_OK;
}

static int gather_begin(struct request *rq, size_t len);

static void report_arrival(struct request *rq)
{
    if (rq->call->arrived != NULL)
        rq->call->arrived(rq->call, rq->payload.answer, rq->payload.answer_len);
}

static size_t on_write(char *data, size_t size, size_t n, void *arg)
{
    struct handle *hd = arg;
    struct request *rq = hd->rq;
    struct span part = span_of(data, size * n);
    curl_off_t announced = -1;

    if (rq->full) {
        rq->paused = true;
        return CURL_WRITEFUNC_PAUSE;
    }
    curl_easy_getinfo(hd->easy, CURLINFO_CONTENT_LENGTH_DOWNLOAD_T, &announced);
    rq->err = 0;
    rq->n_received += part.len;
    if (rq->gather == NULL && rq->payload.answer == NULL && announced > MEMORY_BLOB_MAX &&
        (uint64_t)announced <= rq->payload.answer_len_max && rq->http->workers != NULL)
        rq->err = gather_begin(rq, (size_t)announced);
    if (rq->err == 0 && rq->gather != NULL) {
        rq->err = gather_add(rq->gather, part);
        rq->full = rq->err == RELAY_FULL;
        return rq->err < 0 ? 0 : part.len;
    }
    if (rq->err == 0)
        rq->err = payload_write(&rq->payload, part, announced);
    if (rq->err < 0)
        return 0;
    report_arrival(rq);
    return part.len;
}

/* --- easy handles ----------------------------------------------------------------------------- */

static void handle_free(struct handle *hd)
{
    if (hd == NULL)
        return;
    if (hd->easy != NULL)
        curl_easy_cleanup(hd->easy);
    transfer_fini(&hd->transfer);
    free(hd);
}

static CURLcode set_callbacks(struct handle *hd)
{
    CURL *e = hd->easy;
    CURLcode code = CURLE_OK;

    code |= curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_write);
    code |= curl_easy_setopt(e, CURLOPT_WRITEDATA, hd);
    code |= curl_easy_setopt(e, CURLOPT_READFUNCTION, on_read);
    code |= curl_easy_setopt(e, CURLOPT_READDATA, hd);
    code |= curl_easy_setopt(e, CURLOPT_SEEKFUNCTION, on_seek);
    code |= curl_easy_setopt(e, CURLOPT_SEEKDATA, hd);
    return code;
}

static CURLcode set_options(struct handle *hd, struct peer *p)
{
    CURL *e = hd->easy;
    CURLcode code = curl_loop_prepare(&p->http->curl, e, &hd->transfer);

    code |= curl_easy_setopt(e, CURLOPT_POST, 1L);
    code |= curl_easy_setopt(e, CURLOPT_BUFFERSIZE, RECEIVE_BUFFER_SIZE);
    code |= curl_easy_setopt(e, CURLOPT_UPLOAD_BUFFERSIZE, SEND_BUFFER_SIZE);
    return code;
}

static struct handle *handle_new(struct peer *p)
{
    struct handle *hd = calloc(1, sizeof(*hd));

    if (hd == NULL)
        return NULL;
    hd->transfer.ended = on_transfer;
    hd->easy = curl_easy_init();
    /*
     * The codes of setopt are or-ed. The result may not be a code, but it is CURLE_OK only if all
     * succeeded.
     */
    if (hd->easy == NULL || set_callbacks(hd) != CURLE_OK || set_options(hd, p) != CURLE_OK) {
        handle_free(hd);
        return NULL;
    }
    list_init(&hd->link);
    return hd;
}

static CURLcode limit_reuse(const struct handle *hd, const struct request *rq)
{
    uint64_t now = transport_now_us(&rq->http->base);
    struct reuse_limits limits = reuse_limits_of(rq->call, now);
    long lifetime_s = limits.opened_us != 0 ? reuse_curl_age_s(limits.opened_us, now) : 0;
    long idle_s = limits.rested_us != 0 ? reuse_curl_age_s(limits.rested_us, now)
                                        : (long)(REUSE_IDLE_MAX_US / 1000000);
    CURLcode code = curl_easy_setopt(hd->easy, CURLOPT_MAXLIFETIME_CONN, lifetime_s);

    return code | curl_easy_setopt(hd->easy, CURLOPT_MAXAGE_CONN, idle_s);
}

/* Returns since when the node may have had a new address. */
static uint64_t resolve_us(const struct request *rq)
{
    return max_u64(rq->call->fresh_us, rq->peer->failed_us);
}

/* Sets the body, and else only what may differ between requests. 0 or -ENOMEM. */
static int handle_load(struct handle *hd, struct request *rq)
{
    struct call *c = rq->call;
    uint64_t size = payload_len(&rq->payload);
    const void *bytes = NULL; /* NULL: on_read() supplies them */
    CURLcode code;

    hd->rq = rq;
    hd->transfer.open_err = 0;
    hd->transfer.fd = -1;
    rq->payload.sent = 0;
    if (size < SMALL_BODY_MAX && size == c->head.len)
        bytes = c->head.data;
    code = curl_easy_setopt(hd->easy, CURLOPT_POSTFIELDS, bytes);
    code |= curl_easy_setopt(hd->easy, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)size);
    code |= curl_loop_target(hd->easy, &hd->transfer, &rq->peer->origin, "/replica");
    code |= curl_loop_resolve(hd->easy, &hd->transfer, &rq->peer->origin, resolve_us(rq));
    code |= limit_reuse(hd, rq);
    return code == CURLE_OK ? 0 : -ENOMEM;
}

static void handle_rest(struct handle *hd, struct peer *p)
{
    if (hd->rq->again)
        curl_easy_setopt(hd->easy, CURLOPT_FRESH_CONNECT, 0L);
    hd->rq = NULL;
    list_insert(p->idle.next, &hd->link);
}

/* --- requests --------------------------------------------------------------------------------- */

static void fail_soon(struct http *h, struct call *c, int err)
{
    c->carrier = NULL;
    c->priv = (void *)(intptr_t)err;
    list_insert(&h->failed, &c->link);
    loop_timer_set(&h->curl.loop, &h->failed_timer, 0);
}

static void request_free(struct request *rq)
{
    loop_timer_clear(&rq->http->curl.loop, &rq->deadline);
    gather_free(rq->gather);
    payload_fini(&rq->payload);
    free(rq);
}

/* Starts the request on an idle handle, or on a new one. 0 or -ENOMEM. */
static int start_transfer(struct request *rq)
{
    struct peer *p = rq->peer;
    struct http *h = rq->http;
    struct handle *hd;
    int err = -ENOMEM;

    if (list_empty(&p->idle)) {
        hd = handle_new(p);
    } else {
        hd = container_of(p->idle.next, struct handle, link);
        list_remove(&hd->link);
    }
    if (hd != NULL)
        err = handle_load(hd, rq);
    if (err == 0 && curl_multi_add_handle(h->curl.multi, hd->easy) != CURLM_OK)
        err = -ENOMEM;
    if (err < 0) {
        if (hd != NULL)
            handle_rest(hd, p);
        return err;
    }
    rq->handle = hd;
    rq->state = REQUEST_IN_TRANSFER;
    return 0;
}

static void request_end(struct request *rq, int err);

static void on_channel_progress(struct channel_request *on_channel)
{
    struct request *rq = container_of(on_channel, struct request, on_channel);

    rq->n_received = rq->payload.answer_len;
    report_arrival(rq);
}

static void on_channel_ended(struct channel_request *on_channel, int err)
{
    struct request *rq = container_of(on_channel, struct request, on_channel);

    if (err == -EAGAIN && (err = start_transfer(rq)) == 0)
        return;
    rq->call->is_remote = err == 0 && on_channel->is_remote;
    request_end(rq, err);
}

static int start_on_channel(struct request *rq)
{
    rq->state = REQUEST_ON_CHANNEL;
    rq->on_channel = (struct channel_request){
        .payload = &rq->payload,
        .reuse = reuse_limits_of(rq->call, transport_now_us(&rq->http->base)),
        .resolve_us = resolve_us(rq),
        .progress = on_channel_progress,
        .ended = on_channel_ended,
    };
    return channel_request_send(&rq->peer->channels, &rq->on_channel);
}

/* Ignores `wanted`, which is only a limit: the open of a small file asks for much more. */
static bool fits_channel(const struct request *rq)
{
    const struct call *c = rq->call;

    if (rq->peer->channels.is_disabled)
        return false;
    return c->has_blocks || (!c->bulk && payload_len(&rq->payload) <= CHANNEL_REQUEST_MAX);
}

static void request_start(struct request *rq)
{
    struct http *h = rq->http;
    struct call *c = rq->call;
    int err = fits_channel(rq) ? start_on_channel(rq) : start_transfer(rq);

    if (err < 0) {
        request_free(rq);
        fail_soon(h, c, err);
        return;
    }
    rq->lane->n_running++;
    list_insert(&h->running, &c->link);
}

static void start_waiting(struct http *h, struct lane *lane)
{
    while (!list_empty(&lane->waiting) && lane->n_running < lane->n_max) {
        struct call *c = container_of(lane->waiting.next, struct call, link);

        list_remove(&c->link);
        c->begun_us = transport_now_us(&h->base);
        if (c->begun != NULL)
            c->begun(c);
        request_start(c->priv);
    }
}

/* The exchange is over: frees its connection for other requests. */
static void request_release(struct request *rq)
{
    switch (rq->state) {
    case REQUEST_WAITING:
    case REQUEST_RELEASED:
        return;
    case REQUEST_ON_CHANNEL:
        if (rq->on_channel.channel != NULL)
            channel_request_abort(&rq->on_channel);
        break;
    case REQUEST_IN_TRANSFER:
        curl_multi_remove_handle(rq->http->curl.multi, rq->handle->easy);
        handle_rest(rq->handle, rq->peer);
        rq->handle = NULL;
        break;
    }
    rq->state = REQUEST_RELEASED;
    rq->lane->n_running--;
}

/* Ends the request and its call. The connection is kept only if the exchange was complete. */
static void request_end(struct request *rq, int err)
{
    struct call *c = rq->call;
    struct http *h = rq->http;
    struct lane *lane = rq->lane;
    struct blob *answer = NULL;

    list_remove(&c->link);
    c->carrier = NULL;
    request_release(rq);
    if (transport_err_of_node(err))
        rq->peer->failed_us = transport_now_us(&h->base);
    if (err == 0)
        err = payload_take_answer(&rq->payload, &answer);
    request_free(rq);
    if (!h->closing)
        start_waiting(h, lane);
    c->done(c, err, answer);
}

static void on_deadline(struct timer *t)
{
    struct request *rq = container_of(t, struct request, deadline);

    if (rq->call->deadline_us > transport_now_us(&rq->http->base))
        loop_timer_set(&rq->http->curl.loop, t, rq->call->deadline_us);
    else
        request_end(rq, -ETIMEDOUT);
}

static void on_cancelled(struct timer *t)
{
    request_end(container_of(t, struct request, deadline), -ECANCELED);
}

/*
 * Restarts a request on a fresh connection if its node closed a kept one just as it was used again,
 * which looks like a reset. Every request may safely be sent twice, even if the node had begun to
 * answer the first copy. Curl retries by itself, too, but not while it sends a large body, and only
 * five times in the life of a handle that is never reset.
 */
static bool request_begin_again(struct request *rq, int err)
{
    CURL *e = rq->handle->easy;
    long n_opened = 1;

    if (err != -ECONNRESET || rq->payload.answer != NULL || rq->gather != NULL || rq->again)
        return false;
    curl_easy_getinfo(e, CURLINFO_NUM_CONNECTS, &n_opened);
    if (n_opened != 0) /* the connection was fresh */
        return false;
    rq->again = true;
    rq->payload.sent = 0;
    curl_multi_remove_handle(rq->http->curl.multi, e);
    return curl_easy_setopt(e, CURLOPT_FRESH_CONNECT, 1L) == CURLE_OK &&
           curl_multi_add_handle(rq->http->curl.multi, e) == CURLM_OK;
}

static void on_transfer(struct transfer *t, CURLcode code)
{
    struct handle *hd = container_of(t, struct handle, transfer);
    struct request *rq = hd->rq;
    int err = curl_loop_error(hd->easy, t, code, rq->err < 0 ? rq->err : 0);

    if (request_begin_again(rq, err))
        return;
    rq->call->is_remote = err == 0 && curl_is_remote(hd->easy);
    if (err == 0 && rq->gather != NULL) {
        request_release(rq);
        start_waiting(rq->http, rq->lane);
        gather_end(rq->gather);
    } else {
        request_end(rq, err);
    }
}

/* --- answers too large for memory ------------------------------------------------------------- */

static void on_gather_progress(void *arg, struct blob *answer, size_t written)
{
    struct call *c = ((struct request *)arg)->call;

    if (c->arrived != NULL)
        c->arrived(c, answer, written);
}

static void on_gather_room(void *arg)
{
    struct request *rq = arg;
    bool paused = rq->paused;

    rq->full = rq->paused = false;
    /* This may call on_write() at once, with the bytes that curl has held back. */
    if (paused && rq->handle != NULL &&
        curl_easy_pause(rq->handle->easy, CURLPAUSE_CONT) != CURLE_OK)
        request_end(rq, rq->err < 0 ? rq->err : -EIO);
}

static void on_gather_done(void *arg, int err, struct blob *answer)
{
    struct request *rq = arg;

    rq->payload.answer = answer;
    rq->payload.answer_len = answer == NULL ? 0 : answer->len;
    request_end(rq, err);
}

static int gather_begin(struct request *rq, size_t len)
{
    struct gather_opts opts = {
        .workers = rq->http->workers,
        .loop = &rq->http->curl.loop,
        .len = len,
        .progress = on_gather_progress,
        .room = on_gather_room,
        .done = on_gather_done,
        .arg = rq,
    };

    return gather_new(&opts, &rq->gather);
}

/* --- peers ------------------------------------------------------------------------------------ */

static void lane_init(struct lane *lane, unsigned n_max)
{
    *lane = (struct lane){.n_max = n_max};
    list_init(&lane->waiting);
}

static struct peer *peer_new(struct http *h, unsigned node, struct member at)
{
    struct peer *p = calloc(1, sizeof(*p));

    if (p == NULL)
        return NULL;
    if (h->reroute.host != NULL && h->reroute.node == node) {
        at.addr = h->reroute.name != NULL ? h->reroute.name : at.addr;
        at.host = h->reroute.host;
        at.port = h->reroute.port;
    }
    if (origin_init(&p->origin, &at) < 0) {
        origin_fini(&p->origin);
        free(p);
        return NULL;
    }
    p->http = h;
    p->addr_hash = at.addr_hash;
    list_init(&p->idle);
    channel_pool_init(&p->channels, &h->curl, &p->origin);
    lane_init(&p->small, SMALL_CONNECTIONS_MAX);
    lane_init(&p->bulk, BULK_CONNECTIONS_MAX);
    lane_init(&p->held, HELD_CONNECTIONS_MAX);
    p->older = h->newest_peer;
    h->newest_peer = p;
    return p;
}

static int peers_grow(struct http *h, unsigned n)
{
    struct peer **peers = reallocarray(h->peers, n, sizeof(*peers));

    if (peers == NULL)
        return -ENOMEM;
    h->peers = peers;
    while (h->n_peers < n)
        peers[h->n_peers++] = NULL;
    curl_multi_setopt(h->curl.multi, CURLMOPT_MAXCONNECTS, (long)n * PEER_CONNECTIONS_MAX);
    return 0;
}

/* Finds the node at its present address. -EHOSTDOWN: the layout has no such number. */
static int peer_of(struct http *h, unsigned node, struct peer **out)
{
    const struct layout *l =
        h->membership != NULL ? membership_layout(h->membership) : h->cfg->layout;
    const struct member *at;

    if (node >= l->n_nodes || (h->isolated && (h->reroute.host == NULL || h->reroute.node != node)))
        return -EHOSTDOWN;
    if (node >= h->n_peers && peers_grow(h, l->n_nodes) < 0)
        return -ENOMEM;
    at = config_locate(h->cfg, l, node);
    if (h->peers[node] == NULL || h->peers[node]->addr_hash != at->addr_hash)
        h->peers[node] = peer_new(h, node, *at);
    *out = h->peers[node];
    return *out != NULL ? 0 : -ENOMEM;
}

/* --- calls ------------------------------------------------------------------------------------ */

static void end_failed(struct http *h)
{
    struct list now;

    /* Calls that fail inside done() wait for the next turn. */
    list_init(&now);
    list_splice(&now, &h->failed);
    while (!list_empty(&now)) {
        struct call *c = container_of(now.next, struct call, link);

        list_remove(&c->link);
        c->done(c, (int)(intptr_t)c->priv, NULL);
    }
}

static void on_failed(struct timer *t)
{
    end_failed(container_of(t, struct http, failed_timer));
}

/* A value may be larger than any that is allowed now: the limit may have been lowered since. */
static uint64_t answer_len_max(const struct http *h, const struct call *c)
{
    uint64_t wanted = c->wanted < VALUE_SIZE_LIMIT ? c->wanted : VALUE_SIZE_LIMIT;

    return h->answer_len_max > MESSAGE_HEAD_MAX + wanted ? h->answer_len_max
                                                         : MESSAGE_HEAD_MAX + wanted;
}

static void http_send(struct transport *t, struct call *c)
{
    struct http *h = http_of(t);
    struct request *rq = NULL;
    struct peer *peer = NULL;
    int err = peer_of(h, c->node, &peer);

    if (h->closing)
        err = -ECANCELED;
    else if (c->deadline_us <= transport_now_us(t))
        err = -ETIMEDOUT;
    else if (err == 0 && (rq = calloc(1, sizeof(*rq))) == NULL)
        err = -ENOMEM;
    if (err < 0) {
        fail_soon(h, c, err);
        return;
    }
    rq->http = h;
    rq->peer = peer;
    rq->lane = c->bulk ? &peer->bulk : c->held ? &peer->held : &peer->small;
    rq->call = c;
    rq->payload = (struct payload){
        .head = c->head,
        .body = c->body,
        .blocks = c->blocks,
        .answer_len_max = answer_len_max(h, c),
    };
    rq->deadline.fire = on_deadline;
    loop_timer_set(&h->curl.loop, &rq->deadline, c->deadline_us);
    c->carrier = t;
    c->priv = rq;
    if (rq->lane->n_running < rq->lane->n_max) {
        c->begun_us = 0;
        request_start(rq);
    } else {
        c->begun_us = UINT64_MAX;
        list_insert(&rq->lane->waiting, &c->link);
    }
}

static uint64_t n_acknowledged(const struct request *rq)
{
    curl_off_t n_written = 0;

    if (rq->state == REQUEST_ON_CHANNEL)
        return channel_request_n_acknowledged(&rq->on_channel);
    if (rq->state != REQUEST_IN_TRANSFER)
        return 0;
    curl_easy_getinfo(rq->handle->easy, CURLINFO_SIZE_UPLOAD_T, &n_written);
    return transfer_n_acknowledged(&rq->handle->transfer, (uint64_t)n_written);
}

static uint64_t http_poll(struct call *c)
{
    const struct request *rq = c->priv;

    return rq->n_received + (payload_len(&rq->payload) < CALL_LARGE_LEN ? 0 : n_acknowledged(rq));
}

static void http_cancel(struct call *c)
{
    struct request *rq = c->priv;

    rq->deadline.fire = on_cancelled;
    loop_timer_set(&rq->http->curl.loop, &rq->deadline, 0);
}

static int http_stream_open(struct transport *t, struct stream *s)
{
    struct http *h = http_of(t);
    struct peer *peer;
    int err = h->closing ? -ENOMEM : peer_of(h, s->node, &peer);

    return err < 0 ? err : streams_open(&h->streams, s, &peer->origin);
}

static void http_stream_close(struct transport *t, struct stream *s)
{
    streams_close(&http_of(t)->streams, s);
}

static void http_timer_set(struct transport *t, struct timer *timer, uint64_t due_us)
{
    loop_timer_set(&http_of(t)->curl.loop, timer, due_us);
}

static void http_timer_clear(struct transport *t, struct timer *timer)
{
    loop_timer_clear(&http_of(t)->curl.loop, timer);
}

static const struct transport_ops http_ops = {
    .send = http_send,
    .poll = http_poll,
    .cancel = http_cancel,
    .stream_open = http_stream_open,
    .stream_close = http_stream_close,
    .timer_set = http_timer_set,
    .timer_clear = http_timer_clear,
};

void transport_http_run(struct transport *t)
{
    loop_run(&http_of(t)->curl.loop);
}

void transport_http_turn(struct transport *t, uint64_t until_us)
{
    loop_turn(&http_of(t)->curl.loop, until_us);
}

void transport_http_stop(struct transport *t)
{
    loop_stop(&http_of(t)->curl.loop);
}

void transport_http_post(struct transport *t, struct loop_job *job)
{
    loop_post(&http_of(t)->curl.loop, job);
}

void transport_http_post_quietly(struct transport *t, struct loop_job *job)
{
    loop_post_quietly(&http_of(t)->curl.loop, job);
}

/* --- start and stop --------------------------------------------------------------------------- */

int transport_http_setup(void)
{
    return curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK ? 0 : -ENOMEM;
}

int transport_http_new(const struct config *cfg, struct clock *clock, struct workers *workers,
                       struct transport **out)
{
    struct http *h = calloc(1, sizeof(*h));
    uint64_t listing = (uint64_t)LIST_LIMIT_MAX * ENTRY_LEN_MAX;
    int err;

    if (h == NULL)
        return -ENOMEM;
    h->base = (struct transport){.ops = &http_ops, .clock = clock};
    h->workers = workers;
    h->answer_len_max =
        MESSAGE_HEAD_MAX + (cfg->flat_size_max > listing ? cfg->flat_size_max : listing);
    list_init(&h->running);
    list_init(&h->failed);
    h->failed_timer.fire = on_failed;
    h->cfg = cfg;
    err = curl_loop_init(&h->curl, clock, PEER_CONNECTIONS_MAX);
    if (err < 0) {
        free(h);
        return err;
    }
    streams_init(&h->streams, &h->curl);
    *out = &h->base;
    return 0;
}

void transport_http_follow(struct transport *t, const struct membership *membership)
{
    http_of(t)->membership = membership;
}

int transport_http_reroute(struct transport *t, unsigned node, const char *addr, const char *name)
{
    struct http *h = http_of(t);

    h->reroute.node = node;
    h->reroute.name = name;
    return config_split_addr(addr, &h->reroute.host, &h->reroute.port, NULL);
}

void transport_http_isolate(struct transport *t)
{
    http_of(t)->isolated = true;
}

void transport_http_secure(struct transport *t, const struct credentials *credentials)
{
    http_of(t)->curl.credentials = credentials;
}

static void end_all(struct list *calls)
{
    while (!list_empty(calls)) {
        struct call *c = container_of(calls->next, struct call, link);

        request_end(c->priv, -ECANCELED);
    }
}

static void peer_fini(struct peer *p)
{
    while (!list_empty(&p->idle)) {
        struct handle *hd = container_of(p->idle.next, struct handle, link);

        list_remove(&hd->link);
        handle_free(hd);
    }
    channel_pool_fini(&p->channels);
    origin_fini(&p->origin);
}

void transport_http_free(struct transport *t)
{
    struct http *h;

    if (t == NULL)
        return;
    h = http_of(t);
    h->closing = true;
    /* done() may send again, which now fails at once, and so may jobs that have not run yet. */
    do {
        loop_run_jobs(&h->curl.loop);
        end_all(&h->running);
        for (struct peer *p = h->newest_peer; p != NULL; p = p->older) {
            end_all(&p->small.waiting);
            end_all(&p->bulk.waiting);
            end_all(&p->held.waiting);
        }
        end_failed(h);
        streams_fini(&h->streams);
    } while (!list_empty(&h->failed) || !list_empty(&h->curl.loop.jobs));
    while (h->newest_peer != NULL) {
        struct peer *p = h->newest_peer;

        h->newest_peer = p->older;
        peer_fini(p);
        free(p);
    }
    curl_loop_fini(&h->curl);
    free(h->reroute.host);
    free(h->peers);
    free(h);
}
