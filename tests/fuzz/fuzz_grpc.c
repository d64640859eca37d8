/*
 * fuzz_grpc.c - any bytes on a gRPC connection. A well-formed call reaches the handler once and
 * unchanged, however it is cut into pieces, and whatever follows it does no harm.
 *
 * Input: the size of the pieces, whether the call ends its stream, its message's length, the
 * message, and further frames.
 */
#include <errno.h>
#include <string.h>

#include "csi/grpc/session.h"
#include "tests/fuzz/fuzz.h"

enum { DATA = 0, HEADERS = 1, SETTINGS = 4 };
enum { END_STREAM = 1, END_HEADERS = 4 };

struct seen {
    unsigned n_calls;
    struct buf request;
};

static int echo(void *arg, const char *method, struct span request, struct buf *response,
                struct err *why)
{
    struct seen *seen = arg;

    CLAIM(request.len <= GRPC_MESSAGE_LEN_MAX && buf_set(&seen->request, request) == 0);
    seen->n_calls++;
    if (request.len % 2 == 1)
        return err_set(why, -request.data[0], "%s %.*s", method, (int)request.len,
                       (const char *)request.data);
    buf_add_span(response, request);
    return 0;
}

static void add_frame_header(struct buf *out, size_t len, uint8_t type, uint8_t flags)
{
    buf_u32(out, __builtin_bswap32((uint32_t)len << 8 | type));
    buf_u8(out, flags);
    buf_u32(out, __builtin_bswap32(type == SETTINGS ? 0 : 1));
}

static void add_call(struct buf *out, struct span message, bool is_complete)
{
    /* HPACK for :method POST, :path and content-type. */
    static const char headers[] = "\203\004\004/s/m\017\020\020application/grpc";

    buf_add_str(out, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    add_frame_header(out, 0, SETTINGS, 0);
    add_frame_header(out, strlen(headers), HEADERS, END_HEADERS);
    buf_add_str(out, headers);
    add_frame_header(out, 5 + message.len, DATA, is_complete ? END_STREAM : 0);
    buf_u8(out, 0);
    buf_u32(out, __builtin_bswap32((uint32_t)message.len));
    buf_add_span(out, message);
}

static int feed(struct grpc_session *s, struct input in, size_t piece_len)
{
    struct buf out = {0};
    int err = 0;

    while (err == 0 && in.len > 0)
        err = grpc_session_feed(s, input_bytes(&in, piece_len), &out);
    buf_fini(&out);
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    size_t piece_len = 256 - input_u8(&in);
    bool is_complete = input_pick(&in, 2) == 0;
    struct span message = input_bytes(&in, input_u8(&in));
    struct seen seen = {0};
    struct grpc_session *s = grpc_session_new((struct grpc_handler){echo, &seen});
    struct buf bytes = {0};
    int err;

    add_call(&bytes, message, is_complete);
    CLAIM(s != NULL && feed(s, (struct input){bytes.data, bytes.len}, piece_len) == 0);
    CLAIM(seen.n_calls == (is_complete ? 1 : 0));
    CLAIM(!is_complete || span_eq(buf_span(&seen.request), message));
    err = feed(s, in, piece_len);
    CLAIM(err == 0 || err == -EPROTO);
    grpc_session_free(s);
    buf_fini(&bytes);
    buf_fini(&seen.request);
    return 0;
}
