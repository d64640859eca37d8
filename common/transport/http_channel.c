/*
 * http_channel.c - connections that libcurl opens with CURLOPT_CONNECT_ONLY.
 *
 *     CONNECTING -> SENDING -> RECEIVING -> IDLE -> SENDING -> ...
 *
 * Responses have no ids, so only an exchange that ended cleanly leads to IDLE. Everything else
 * closes the channel, and no request can get bytes that were meant for another.
 */
#include "common/transport/http_channel.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include "common/base/limits.h"
#include "common/transport/response_parser.h"

#define SEND_PARTS_MAX 128U
#define RECEIVE_SIZE (64U << 10)
#define IDLE_BUFFER_MAX (8U << 10)

enum channel_state { CHANNEL_CONNECTING, CHANNEL_SENDING, CHANNEL_RECEIVING, CHANNEL_IDLE };

struct channel {
    enum channel_state state;
    struct channel_pool *pool;
    struct list link;
    CURL *easy; /* stays in the multi handle, which owns the connection */
    struct transfer transfer;
    uint64_t opened_us;
    uint64_t rested_us; /* when it last became idle; 0 during its first request */
    bool is_remote;

    struct channel_request *rq; /* NULL while idle */
    struct buf out;             /* the request's head, and the payload up to its `sent` */
    size_t n_sent, request_len;
    struct response_parser response;
};

static uint64_t now_us(const struct channel_pool *pool)
{
    struct clock *clock = pool->curl->loop.clock;

    return clock->mono_us(clock);
}

static bool has_tls(const struct channel *ch)
{
    return ch->transfer.credentials->mode >= TLS_PREFER;
}

/*
 * True if the channel may use its socket without libcurl. The first bytes go through libcurl, which
 * otherwise counts the connection as unused, and may close it under a request.
 */
static bool may_bypass_curl(const struct channel *ch)
{
    return !has_tls(ch) && (ch->rested_us != 0 || ch->n_sent > 0) &&
           sockets_owner(&ch->pool->curl->sockets, ch->transfer.fd) == &ch->transfer;
}

static void channel_close(struct channel *ch)
{
    list_remove(&ch->link);
    if (ch->state != CHANNEL_CONNECTING)
        curl_loop_release_socket(&ch->transfer);
    if (ch->easy != NULL) {
        curl_multi_remove_handle(ch->pool->curl->multi, ch->easy);
        curl_easy_cleanup(ch->easy);
    }
    transfer_fini(&ch->transfer);
    buf_fini(&ch->out);
    free(ch);
}

static void channel_rest(struct channel *ch)
{
    ch->state = CHANNEL_IDLE;
    ch->rq = NULL;
    ch->rested_us = now_us(ch->pool);
    if (ch->out.cap > IDLE_BUFFER_MAX)
        buf_fini(&ch->out);
    list_insert(ch->pool->idle.next, &ch->link);
}

/* May free the channel. */
static void end_request(struct channel *ch, int err)
{
    struct channel_request *rq = ch->rq;

    rq->channel = NULL;
    rq->is_remote = ch->is_remote;
    if (err == 0 && ch->n_sent == ch->request_len && ch->response.keeps_alive)
        channel_rest(ch);
    else
        channel_close(ch);
    rq->ended(rq, err);
}

/* --- sending ---------------------------------------------------------------------------------- */

static int encode_request(struct channel *ch, struct payload *payload)
{
    const char *authorization = ch->transfer.credentials->authorization;
    uint64_t len = payload_len(payload);
    uint8_t *body;

    buf_clear(&ch->out);
    buf_addf(&ch->out, "POST /replica HTTP/1.1\r\nHost: %s\r\n", ch->pool->origin->name);
    if (authorization != NULL)
        buf_addf(&ch->out, "%s\r\n", authorization);
    if (ch->rested_us == 0 && ch->transfer.credentials->label != NULL) /* the node remembers it */
        buf_addf(&ch->out, "%s\r\n", ch->transfer.credentials->label);
    buf_addf(&ch->out, "Content-Length: %" PRIu64 "\r\n\r\n", len);
    ch->request_len = ch->out.len + (size_t)len;
    /* A short request is joined for TLS, which would send each part in a record of its own. */
    if (len > CHANNEL_REQUEST_MAX || !has_tls(ch))
        len = payload->head.len;
    body = buf_reserve(&ch->out, (size_t)len);
    if (body == NULL)
        return -ENOMEM;
    ch->out.len += payload_read(payload, body, (size_t)len);
    ch->n_sent = 0;
    return 0;
}

/* Maps the result of a socket's system call to that of curl_easy_send() or curl_easy_recv(). */
static CURLcode code_of(ssize_t result, CURLcode failure, size_t *n)
{
    *n = result > 0 ? (size_t)result : 0;
    return result >= 0 ? CURLE_OK : errno == EAGAIN || errno == EINTR ? CURLE_AGAIN : failure;
}

static CURLcode send_some(struct channel *ch, size_t *n)
{
    const struct payload *payload = ch->rq->payload;
    struct iovec parts[SEND_PARTS_MAX];
    struct msghdr m = {.msg_iov = parts};
    uint64_t pos = payload->sent;

    if (ch->n_sent < ch->out.len)
        parts[m.msg_iovlen++] = (struct iovec){ch->out.data + ch->n_sent, ch->out.len - ch->n_sent};
    else
        pos += ch->n_sent - ch->out.len;
    m.msg_iovlen += payload_gather(payload, pos, parts + m.msg_iovlen, SEND_PARTS_MAX - 1);
    assert(m.msg_iovlen > 0);
    if (!may_bypass_curl(ch))
        return curl_easy_send(ch->easy, parts[0].iov_base, parts[0].iov_len, n);
    return code_of(sendmsg(ch->transfer.fd, &m, MSG_NOSIGNAL), CURLE_SEND_ERROR, n);
}

static void send_available(struct channel *ch)
{
    CURLcode code = CURLE_OK;

    while (code == CURLE_OK && ch->n_sent < ch->request_len) {
        size_t n = 0;

        code = send_some(ch, &n);
        if (code == CURLE_OK)
            ch->n_sent += n;
    }
    /* A node refuses a token before it reads the body. So the next read reports the failure. */
    if (code != CURLE_OK && code != CURLE_AGAIN)
        (void)shutdown(ch->transfer.fd, SHUT_RDWR);
    ch->state = code == CURLE_AGAIN ? CHANNEL_SENDING : CHANNEL_RECEIVING;
    sockets_want(&ch->pool->curl->sockets, ch->transfer.fd,
                 ch->state == CHANNEL_SENDING ? EPOLLIN | EPOLLOUT : EPOLLIN);
}

/* --- receiving -------------------------------------------------------------------------------- */

/* Returns the request's error, if the response so far decides on one. */
static int check_response(struct channel *ch)
{
    const struct response_parser *r = &ch->response;

    switch (r->state) {
    case RESPONSE_IN_HEAD:
        return 0;
    case RESPONSE_MALFORMED:
        return -EPROTO;
    case RESPONSE_UNSUPPORTED:
        ch->pool->is_disabled = true;
        return -EAGAIN;
    case RESPONSE_IN_BODY:
    case RESPONSE_COMPLETE:
        break;
    }
    if (r->body_len > ch->rq->payload->answer_len_max)
        return -EFBIG;
    if (r->body_len > MEMORY_BLOB_MAX) /* a transfer writes it to the disk, off the loop */
        return -EAGAIN;
    return curl_status_error(r->status);
}

static int take_bytes(struct channel *ch, struct span bytes)
{
    struct span body = response_parser_feed(&ch->response, bytes);
    int err = check_response(ch);

    if (err < 0 || body.len == 0)
        return err;
    err = payload_write(ch->rq->payload, body, (int64_t)ch->response.body_len);
    if (err == 0)
        ch->rq->progress(ch->rq);
    return err;
}

static int take_disconnect(struct channel *ch)
{
    ch->response.keeps_alive = false;
    if (ch->response.state == RESPONSE_COMPLETE)
        return 0;
    /* The node may have closed an idle connection just as it was used again. */
    return ch->rested_us != 0 && ch->rq->payload->answer == NULL ? -EAGAIN : -ECONNRESET;
}

/* curl_easy_recv() takes only 16 KiB at a time. */
static CURLcode receive_some(const struct channel *ch, uint8_t *to, size_t room, size_t *n)
{
    if (!may_bypass_curl(ch))
        return curl_easy_recv(ch->easy, to, room, n);
    return code_of(recv(ch->transfer.fd, to, room, 0), CURLE_RECV_ERROR, n);
}

/* Returns 0, or the request's error. */
static int receive_available(struct channel *ch)
{
    /* TLS may hold bytes that epoll cannot see. Without it, one read for each event suffices. */
    bool is_buffered = has_tls(ch);
    const struct payload *payload = ch->rq->payload;
    uint8_t bytes[RECEIVE_SIZE];

    for (;;) {
        /* The body's first bytes have reserved memory for all of it. */
        bool is_in_place = ch->response.state == RESPONSE_IN_BODY && payload->answer != NULL;
        uint8_t *to = is_in_place ? payload->answer->data + payload->answer_len : bytes;
        size_t n = 0, room = is_in_place ? (size_t)ch->response.n_missing : sizeof(bytes);
        CURLcode code = receive_some(ch, to, room, &n);
        int err;

        if (code == CURLE_AGAIN)
            return 0;
        if (code != CURLE_OK || n == 0)
            return take_disconnect(ch);
        err = take_bytes(ch, span_of(to, n));
        if (err < 0 || !is_buffered ||
            (ch->response.state == RESPONSE_COMPLETE && !ch->response.keeps_alive))
            return err;
    }
}

/* True if an event brought neither data nor the end: TLS has messages of its own. */
static bool is_quiet(const struct channel *ch)
{
    uint8_t byte;
    size_t n;

    return curl_easy_recv(ch->easy, &byte, 1, &n) == CURLE_AGAIN;
}

static void on_ready(struct transfer *t)
{
    struct channel *ch = container_of(t, struct channel, transfer);
    int err;

    assert(ch->state != CHANNEL_CONNECTING);
    if (ch->state == CHANNEL_IDLE) {
        if (!is_quiet(ch))
            channel_close(ch);
        return;
    }
    if (ch->state == CHANNEL_SENDING)
        send_available(ch);
    err = receive_available(ch);
    if (err < 0 || ch->response.state == RESPONSE_COMPLETE)
        end_request(ch, err);
}

/* --- connecting ------------------------------------------------------------------------------- */

static void on_connected(struct transfer *t, CURLcode code)
{
    struct channel *ch = container_of(t, struct channel, transfer);
    int err = curl_loop_error(ch->easy, t, code, 0);

    assert(ch->state == CHANNEL_CONNECTING);
    if (err == 0 && !curl_loop_claim_socket(ch->easy, t))
        err = -EAGAIN;
    if (err < 0) {
        end_request(ch, err);
        return;
    }
    ch->is_remote = curl_is_remote(ch->easy);
    send_available(ch);
}

static bool begin_connecting(struct channel *ch, uint64_t resolve_us)
{
    struct channel_pool *pool = ch->pool;
    CURLcode code = curl_loop_prepare(pool->curl, ch->easy, &ch->transfer);

    code |= curl_loop_target(ch->easy, &ch->transfer, pool->origin, "/replica");
    code |= curl_loop_resolve(ch->easy, &ch->transfer, pool->origin, resolve_us);
    code |= curl_easy_setopt(ch->easy, CURLOPT_CONNECT_ONLY, 1L);
    return code == CURLE_OK && curl_multi_add_handle(pool->curl->multi, ch->easy) == CURLM_OK;
}

static struct channel *channel_open(struct channel_pool *pool, uint64_t resolve_us)
{
    struct channel *ch = calloc(1, sizeof(*ch));

    if (ch == NULL)
        return NULL;
    ch->state = CHANNEL_CONNECTING;
    ch->pool = pool;
    ch->transfer = (struct transfer){.ended = on_connected, .ready = on_ready, .fd = -1};
    ch->opened_us = now_us(pool);
    list_init(&ch->link);
    ch->easy = curl_easy_init();
    if (ch->easy != NULL && begin_connecting(ch, resolve_us))
        return ch;
    channel_close(ch);
    return NULL;
}

/* --- the pool --------------------------------------------------------------------------------- */

static bool is_reusable(const struct channel *ch, struct reuse_limits limits)
{
    return ch->transfer.credentials == credentials_get(ch->pool->curl->credentials) &&
           reuse_allows(limits, ch->opened_us, ch->rested_us);
}

/* Returns the first idle channel that is reusable, or NULL. Closes those before it. */
static struct channel *take_idle(struct channel_pool *pool, struct reuse_limits limits)
{
    for (struct list *at = pool->idle.next, *next; at != &pool->idle; at = next) {
        struct channel *ch = container_of(at, struct channel, link);

        next = at->next;
        if (is_reusable(ch, limits)) {
            list_remove(at);
            return ch;
        }
        channel_close(ch);
    }
    return NULL;
}

void channel_pool_init(struct channel_pool *pool, struct curl_loop *curl,
                       const struct origin *origin)
{
    *pool = (struct channel_pool){.curl = curl, .origin = origin};
    list_init(&pool->idle);
}

void channel_pool_fini(struct channel_pool *pool)
{
    for (struct list *at = pool->idle.next, *next; at != &pool->idle; at = next) {
        next = at->next;
        channel_close(container_of(at, struct channel, link));
    }
}

int channel_request_send(struct channel_pool *pool, struct channel_request *rq)
{
    struct channel *ch = take_idle(pool, rq->reuse);

    if (ch == NULL)
        ch = channel_open(pool, rq->resolve_us);
    if (ch == NULL)
        return -ENOMEM;
    if (encode_request(ch, rq->payload) < 0) {
        channel_close(ch);
        return -ENOMEM;
    }
    response_parser_init(&ch->response);
    ch->rq = rq;
    rq->channel = ch;
    if (ch->state == CHANNEL_IDLE)
        send_available(ch);
    return 0;
}

void channel_request_abort(struct channel_request *rq)
{
    channel_close(rq->channel);
    rq->channel = NULL;
}

uint64_t channel_request_n_acknowledged(const struct channel_request *rq)
{
    return transfer_n_acknowledged(&rq->channel->transfer, rq->channel->n_sent);
}
