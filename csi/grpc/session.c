/* session.c - gRPC's framing and status codes on top of nghttp2. */
#include "csi/grpc/session.h"

#include <errno.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/json.h"
#include "common/base/list.h"
#include "common/base/minmax.h"
#include "common/base/text.h"

#define PREFIX_LEN 5u /* a compression flag, and the message's length in big-endian order */
#define STREAMS_MAX 16u
#define CONTENT_TYPE "application/grpc"

struct call {
    struct list link;
    int32_t stream;
    enum { CALL_RECEIVING, CALL_RESPONDING } state;
    char method[128];
    bool is_post, is_grpc;
    struct buf request, response;
    size_t sent_len;
};

struct grpc_session {
    nghttp2_session *http;
    struct grpc_handler handler;
    struct list calls;
};

static const char *status_of(int err)
{
    static const struct {
        int err;
        const char *status;
    } table[] = {
        {-EINVAL, "3"},                    /* INVALID_ARGUMENT */
        {-ENOENT, "5"},                    /* NOT_FOUND */
        {-EEXIST, "6"},                    /* ALREADY_EXISTS */
        {-EMSGSIZE, "8"},                  /* RESOURCE_EXHAUSTED */
        {-ENOMEM, "8"},     {-EBUSY, "9"}, /* FAILED_PRECONDITION */
        {-EALREADY, "10"},                 /* ABORTED */
        {-ENOSYS, "12"},                   /* UNIMPLEMENTED */
        {-ETIMEDOUT, "14"},                /* UNAVAILABLE */
        {-ENODATA, "15"},                  /* DATA_LOSS */
    };

    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        if (table[i].err == err)
            return table[i].status;
    }
    return "13"; /* INTERNAL */
}

/* nghttp2 copies both strings, although its fields are not const. */
static nghttp2_nv header(const char *name, const char *value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value, strlen(name),
                        strlen(value), NGHTTP2_NV_FLAG_NONE};
}

/* --- responding --- */

static int respond_error(nghttp2_session *http, struct call *c, int err, const struct err *why)
{
    struct buf text = {0};
    nghttp2_nv headers[4] = {header(":status", "200"), header("content-type", CONTENT_TYPE),
                             header("grpc-status", status_of(err))};

    for (struct span rest = span_str(why->msg); rest.len > 0;) {
        size_t len = utf8_char_len(rest);

        text_uri_encode(&text, len > 0 ? span_of(rest.data, len) : span_str("?"), SLASHES_KEPT);
        rest = text_from(rest, len > 0 ? len : 1);
    }
    buf_u8(&text, 0);
    headers[3] = header("grpc-message", text.err == 0 ? (const char *)text.data : "");
    c->state = CALL_RESPONDING;
    err = nghttp2_submit_response(http, c->stream, headers, 4, NULL);
    buf_fini(&text);
    return err < 0 ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

static ssize_t read_response(nghttp2_session *http, int32_t stream, uint8_t *out, size_t cap,
                             uint32_t *flags, nghttp2_data_source *source, void *session)
{
    struct call *c = source->ptr;
    size_t len = (size_t)min_u64(cap, c->response.len - c->sent_len);
    nghttp2_nv ok = header("grpc-status", "0");

    (void)session;
    memcpy(out, c->response.data + c->sent_len, len);
    c->sent_len += len;
    if (c->sent_len == c->response.len) {
        *flags |= NGHTTP2_DATA_FLAG_EOF | NGHTTP2_DATA_FLAG_NO_END_STREAM;
        if (nghttp2_submit_trailer(http, stream, &ok, 1) < 0)
            return NGHTTP2_ERR_CALLBACK_FAILURE;
    }
    return (ssize_t)len;
}

static int run_call(struct grpc_session *s, struct call *c, struct err *why)
{
    struct cursor in = cursor_of(buf_span(&c->request));
    uint8_t is_compressed = cursor_u8(&in);
    uint32_t len = __builtin_bswap32(cursor_u32(&in));
    struct buf message = {0};
    int err;

    if (!c->is_post || !c->is_grpc)
        return err_set(why, -EINVAL, "the request must be a POST of " CONTENT_TYPE);
    if (is_compressed)
        return err_set(why, -ENOSYS, "compressed messages are not supported");
    if (in.err < 0 || len != cursor_left(&in))
        return err_set(why, -EINVAL, "the request must hold exactly one message");
    err = s->handler.call(s->handler.arg, c->method, cursor_bytes(&in, len), &message, why);
    buf_u8(&c->response, 0);
    buf_u32(&c->response, __builtin_bswap32((uint32_t)message.len));
    buf_add_span(&c->response, buf_span(&message));
    if (err == 0 && (message.err < 0 || c->response.err < 0))
        err = err_set(why, -ENOMEM, "out of memory");
    buf_fini(&message);
    return err;
}

static int respond(struct grpc_session *s, struct call *c)
{
    nghttp2_nv headers[] = {header(":status", "200"), header("content-type", CONTENT_TYPE)};
    nghttp2_data_provider body = {.source.ptr = c, .read_callback = read_response};
    struct err why = {""};
    int err = run_call(s, c, &why);

    if (err < 0)
        return respond_error(s->http, c, err, &why);
    c->state = CALL_RESPONDING;
    err = nghttp2_submit_response(s->http, c->stream, headers, 2, &body);
    return err < 0 ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

/* --- receiving --- */

static struct call *find_receiving(nghttp2_session *http, int32_t stream)
{
    struct call *c = nghttp2_session_get_stream_user_data(http, stream);

    return c != NULL && c->state == CALL_RECEIVING ? c : NULL;
}

static int on_begin(nghttp2_session *http, const nghttp2_frame *frame, void *session)
{
    struct grpc_session *s = session;
    struct call *c;

    if (frame->hd.type != NGHTTP2_HEADERS || frame->headers.cat != NGHTTP2_HCAT_REQUEST)
        return 0;
    c = calloc(1, sizeof(*c));
    if (c == NULL)
        return NGHTTP2_ERR_CALLBACK_FAILURE;
    c->stream = frame->hd.stream_id;
    list_insert(&s->calls, &c->link);
    return nghttp2_session_set_stream_user_data(http, c->stream, c);
}

static int on_header(nghttp2_session *http, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_len, const uint8_t *value, size_t value_len, uint8_t flags,
                     void *session)
{
    struct call *c = find_receiving(http, frame->hd.stream_id);
    struct span key = span_of(name, name_len), text = span_of(value, value_len);

    (void)flags;
    (void)session;
    if (c == NULL)
        return 0;
    if (text_is(key, ":path"))
        (void)snprintf(c->method, sizeof(c->method), "%.*s", (int)value_len, (const char *)value);
    else if (text_is(key, ":method"))
        c->is_post = text_is(text, "POST");
    else if (text_is(key, "content-type"))
        c->is_grpc = span_has_prefix(text, span_str(CONTENT_TYPE));
    return 0;
}

static int on_data(nghttp2_session *http, uint8_t flags, int32_t stream, const uint8_t *data,
                   size_t len, void *session)
{
    struct call *c = find_receiving(http, stream);
    struct err why;

    (void)flags;
    (void)session;
    if (c == NULL)
        return 0;
    if (c->request.len + len > PREFIX_LEN + GRPC_MESSAGE_LEN_MAX) {
        err_set(&why, 0, "the request is longer than %u bytes", GRPC_MESSAGE_LEN_MAX);
        return respond_error(http, c, -EMSGSIZE, &why);
    }
    buf_add(&c->request, data, len);
    return c->request.err < 0 ? NGHTTP2_ERR_CALLBACK_FAILURE : 0;
}

static int on_frame(nghttp2_session *http, const nghttp2_frame *frame, void *session)
{
    struct call *c = find_receiving(http, frame->hd.stream_id);

    if (c == NULL || (frame->hd.type != NGHTTP2_DATA && frame->hd.type != NGHTTP2_HEADERS))
        return 0;
    return frame->hd.flags & NGHTTP2_FLAG_END_STREAM ? respond(session, c) : 0;
}

static void call_free(struct call *c)
{
    list_remove(&c->link);
    buf_fini(&c->request);
    buf_fini(&c->response);
    free(c);
}

static int on_close(nghttp2_session *http, int32_t stream, uint32_t code, void *session)
{
    struct call *c = nghttp2_session_get_stream_user_data(http, stream);

    (void)code;
    (void)session;
    if (c != NULL) {
        (void)nghttp2_session_set_stream_user_data(http, stream, NULL);
        call_free(c);
    }
    return 0;
}

/* --- the session --- */

struct grpc_session *grpc_session_new(struct grpc_handler handler)
{
    const nghttp2_settings_entry limit = {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, STREAMS_MAX};
    struct grpc_session *s = calloc(1, sizeof(*s));
    nghttp2_session_callbacks *callbacks = NULL;
    nghttp2_option *options = NULL;

    if (s == NULL)
        return NULL;
    s->handler = handler;
    list_init(&s->calls);
    if (nghttp2_session_callbacks_new(&callbacks) == 0 && nghttp2_option_new(&options) == 0) {
        /* Some clients send the socket's path as :authority, which HTTP's rules forbid. */
        nghttp2_option_set_no_http_messaging(options, 1);
        nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin);
        nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
        nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
        nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_close);
        (void)nghttp2_session_server_new2(&s->http, callbacks, s, options);
    }
    nghttp2_option_del(options);
    nghttp2_session_callbacks_del(callbacks);
    if (s->http != NULL && nghttp2_submit_settings(s->http, NGHTTP2_FLAG_NONE, &limit, 1) == 0)
        return s;
    grpc_session_free(s);
    return NULL;
}

void grpc_session_free(struct grpc_session *s)
{
    if (s == NULL)
        return;
    nghttp2_session_del(s->http);
    for (struct list *at = s->calls.next, *next; at != &s->calls; at = next) {
        next = at->next;
        call_free(container_of(at, struct call, link));
    }
    free(s);
}

int grpc_session_feed(struct grpc_session *s, struct span input, struct buf *out)
{
    const uint8_t *data;
    ssize_t len;

    if (input.len > 0 && nghttp2_session_mem_recv(s->http, input.data, input.len) < 0)
        return -EPROTO;
    while ((len = nghttp2_session_mem_send(s->http, &data)) > 0)
        buf_add(out, data, (size_t)len);
    return len < 0 || !nghttp2_session_want_read(s->http) ? -EPROTO : out->err;
}
