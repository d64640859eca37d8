/*
 * streams.c - GET requests whose answers stay open.
 *
 * The bytes that curl delivers are kept until it has returned, and handed on in the same turn of
 * the loop. So data() may send, open and close whatever it likes, which curl does not allow inside
 * its own callbacks.
 */
#include "common/transport/streams.h"

#include <errno.h>
#include <stdlib.h>

#include "common/base/buf.h"
#include "common/proto/status.h"

#define RECEIVE_BUFFER_SIZE (64L << 10)
#define KEEP_MAX (64u << 10) /* memory that a silent stream may keep */

struct stream_transfer {
    struct transfer transfer;
    struct list link; /* in streams.all */
    struct streams *streams;
    struct stream *stream; /* NULL: closed from inside its own data() */
    CURL *easy;
    struct buf in; /* bytes not handed on yet */
    bool in_data;
    int err; /* why our own callback stopped the transfer */
};

static void transfer_free(struct stream_transfer *st)
{
    list_remove(&st->link);
    if (st->easy != NULL) {
        curl_multi_remove_handle(st->streams->curl->multi, st->easy);
        curl_easy_cleanup(st->easy);
    }
    transfer_fini(&st->transfer);
    buf_fini(&st->in);
    free(st);
}

/* Hands on the bytes that have come. False: data() has closed the stream, and st is freed. */
static bool transfer_tell(struct stream_transfer *st)
{
    if (st->in.len == 0)
        return true;
    st->in_data = true;
    st->stream->data(st->stream, buf_span(&st->in));
    st->in_data = false;
    if (st->stream == NULL) {
        transfer_free(st);
        return false;
    }
    buf_clear(&st->in);
    if (st->in.cap > KEEP_MAX)
        buf_fini(&st->in);
    return true;
}

static void transfer_end(struct stream_transfer *st, int err)
{
    struct stream *s = st->stream;

    if (!transfer_tell(st))
        return;
    transfer_free(st);
    s->priv = NULL;
    s->ended(s, err);
}

static int status_error(long status)
{
    int err = status == 200 ? 0 : status_to_errno((unsigned)status);

    return status == 200 || err < 0 ? err : -EPROTO;
}

static void on_transfer(struct transfer *t, CURLcode code)
{
    struct stream_transfer *st = container_of(t, struct stream_transfer, transfer);
    int err = curl_loop_error(st->easy, t, code, st->err);
    long status = 0;

    if (err == 0) { /* without a body, on_write() never saw the status */
        curl_easy_getinfo(st->easy, CURLINFO_RESPONSE_CODE, &status);
        err = status_error(status);
    }
    transfer_end(st, err);
}

static size_t on_write(char *data, size_t size, size_t n, void *arg)
{
    struct stream_transfer *st = arg;
    long status = 0;

    curl_easy_getinfo(st->easy, CURLINFO_RESPONSE_CODE, &status);
    st->err = status_error(status);
    if (st->err == 0) {
        buf_add(&st->in, data, size * n);
        st->err = st->in.err;
    }
    if (st->err < 0)
        return 0;
    loop_timer_set(&st->streams->curl->loop, &st->streams->came, 0);
    return size * n;
}

static void on_came(struct timer *t)
{
    struct streams *ss = container_of(t, struct streams, came);
    struct list now;

    /* Move each stream over once, so that data() may close and open any of them. */
    list_init(&now);
    list_splice(&now, &ss->all);
    while (!list_empty(&now)) {
        struct list *l = now.next;

        list_move(&ss->all, l);
        (void)transfer_tell(container_of(l, struct stream_transfer, link));
    }
}

static CURLcode set_options(struct stream_transfer *st)
{
    CURL *e = st->easy;
    CURLcode code = curl_loop_prepare(st->streams->curl, e, &st->transfer);

    code |= curl_easy_setopt(e, CURLOPT_HTTPGET, 1L);
    code |= curl_easy_setopt(e, CURLOPT_BUFFERSIZE, RECEIVE_BUFFER_SIZE);
    code |= curl_easy_setopt(e, CURLOPT_WRITEFUNCTION, on_write);
    code |= curl_easy_setopt(e, CURLOPT_WRITEDATA, st);
    code |= curl_easy_setopt(e, CURLOPT_FRESH_CONNECT, 1L); /* it keeps the connection for long */
    code |= curl_easy_setopt(e, CURLOPT_FORBID_REUSE, 1L);
    return code;
}

int streams_open(struct streams *ss, struct stream *s, const struct origin *origin)
{
    struct stream_transfer *st = calloc(1, sizeof(*st));
    bool ready = false;

    if (st == NULL)
        return -ENOMEM;
    *st = (struct stream_transfer){.transfer.ended = on_transfer, .streams = ss, .stream = s};
    st->transfer.own_header = s->is_of_mount ? MOUNT_STREAM_HEADER ": 1" : NULL;
    list_insert(&ss->all, &st->link);
    st->easy = curl_easy_init();
    if (st->easy != NULL)
        ready = set_options(st) == CURLE_OK &&
                curl_loop_target(st->easy, &st->transfer, origin, s->target) == CURLE_OK &&
                curl_loop_resolve(st->easy, &st->transfer, origin, 0) == CURLE_OK &&
                curl_multi_add_handle(ss->curl->multi, st->easy) == CURLM_OK;
    if (!ready) {
        transfer_free(st);
        return -ENOMEM;
    }
    s->priv = st;
    return 0;
}

void streams_close(struct streams *ss, struct stream *s)
{
    struct stream_transfer *st = s->priv;

    (void)ss;
    if (st == NULL)
        return;
    s->priv = NULL;
    if (st->in_data)
        st->stream = NULL; /* freed when data() has returned */
    else
        transfer_free(st);
}

void streams_init(struct streams *ss, struct curl_loop *curl)
{
    *ss = (struct streams){.curl = curl, .came.fire = on_came};
    list_init(&ss->all);
}

void streams_fini(struct streams *ss)
{
    while (!list_empty(&ss->all))
        transfer_end(container_of(ss->all.next, struct stream_transfer, link), -ECANCELED);
    loop_timer_clear(&ss->curl->loop, &ss->came);
}
