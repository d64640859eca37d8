/*
 * fuzz_response.c - any bytes as an HTTP response. The result must not depend on how they are
 * split, and a connection is kept only if they end exactly with the announced body.
 *
 * Input: u8 (the size of a piece, less one), then the response.
 */
#include "tests/fuzz/fuzz.h"

#include "common/base/minmax.h"
#include "common/transport/response_parser.h"

/* Returns the length of the body so far, which must follow the head without a gap. */
static size_t parse(struct response_parser *p, struct span bytes, size_t piece_len)
{
    size_t n_body = 0;

    response_parser_init(p);
    for (size_t at = 0; at < bytes.len; at += piece_len) {
        struct span piece = span_of(bytes.data + at, (size_t)min_u64(piece_len, bytes.len - at));
        struct span body = response_parser_feed(p, piece);

        CLAIM(body.len == 0 || body.data == bytes.data + p->head_len + n_body);
        n_body += body.len;
    }
    return n_body;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    size_t piece_len = (size_t)input_u8(&in) + 1;
    struct span bytes = input_rest(&in);
    struct response_parser whole, split;
    size_t n_body = parse(&whole, bytes, bytes.len);

    CLAIM(parse(&split, bytes, piece_len) == n_body && split.state == whole.state);
    if (whole.state != RESPONSE_IN_BODY && whole.state != RESPONSE_COMPLETE) {
        CLAIM(n_body == 0);
        return 0;
    }
    CLAIM(span_has_prefix(bytes, span_str("HTTP/1.")));
    CLAIM(split.status == whole.status && split.keeps_alive == whole.keeps_alive);
    CLAIM(n_body == min_u64(whole.body_len, bytes.len - whole.head_len));
    CLAIM((whole.state == RESPONSE_COMPLETE) == (n_body == whole.body_len));
    CLAIM(!whole.keeps_alive || whole.head_len + n_body == bytes.len);
    return 0;
}
