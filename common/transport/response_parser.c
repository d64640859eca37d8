/* response_parser.c - finds the status and the end of an HTTP/1 response (RFC 9112). */
#include "common/transport/response_parser.h"

#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"

#define NO_LENGTH UINT64_MAX

void response_parser_init(struct response_parser *p)
{
    p->state = RESPONSE_IN_HEAD;
    p->head_len = 0;
    p->body_len = NO_LENGTH;
}

static struct span take_line(struct span *rest)
{
    struct span line = text_until(rest, '\n');

    if (line.len > 0 && line.data[line.len - 1] == '\r')
        line.len--;
    return line;
}

static bool parse_status_line(struct response_parser *p, struct span line)
{
    struct span version = text_until(&line, ' '), code = text_until(&line, ' ');
    uint64_t status;

    if (code.len != 3 || !text_number(code, 999, &status))
        return false;
    p->status = (unsigned)status;
    p->keeps_alive = span_eq(version, span_str("HTTP/1.1"));
    return p->keeps_alive || span_eq(version, span_str("HTTP/1.0"));
}

static bool has_token(struct span list, const char *token)
{
    while (list.len > 0)
        if (text_is(text_trim(text_until(&list, ',')), token))
            return true;
    return false;
}

static enum response_state parse_field(struct response_parser *p, struct span line)
{
    struct span value = line, name = text_until(&value, ':');
    uint64_t len;

    if (name.len == line.len || text_trim(name).len != name.len)
        return RESPONSE_MALFORMED;
    if (text_is(name, "Transfer-Encoding"))
        return RESPONSE_UNSUPPORTED;
    if (text_is(name, "Connection") && has_token(value, "close"))
        p->keeps_alive = false;
    if (text_is(name, "Content-Length")) {
        if (!text_number(text_trim(value), INT64_MAX, &len) ||
            (p->body_len != NO_LENGTH && p->body_len != len))
            return RESPONSE_MALFORMED;
        p->body_len = p->n_missing = len;
    }
    return RESPONSE_IN_HEAD;
}

static enum response_state end_head(const struct response_parser *p)
{
    bool may_have_body = p->status >= 200 && p->status != 204 && p->status != 304;

    return may_have_body && p->body_len != NO_LENGTH ? RESPONSE_IN_BODY : RESPONSE_UNSUPPORTED;
}

/* Parses the line that ends at head_len. */
static enum response_state parse_last_line(struct response_parser *p)
{
    const uint8_t *previous_end = memrchr(p->head, '\n', p->head_len - 1);
    size_t start = previous_end == NULL ? 0 : (size_t)(previous_end - p->head) + 1;
    struct span rest = span_of(p->head + start, p->head_len - start), line = take_line(&rest);

    if (start == 0)
        return parse_status_line(p, line) ? RESPONSE_IN_HEAD : RESPONSE_MALFORMED;
    return line.len > 0 ? parse_field(p, line) : end_head(p);
}

/* Takes at most one line from *bytes. */
static enum response_state feed_head(struct response_parser *p, struct span *bytes)
{
    const uint8_t *end = memchr(bytes->data, '\n', bytes->len);
    size_t n = end == NULL ? bytes->len : (size_t)(end - bytes->data) + 1;

    if (n > sizeof(p->head) - p->head_len)
        return RESPONSE_UNSUPPORTED;
    memcpy(p->head + p->head_len, bytes->data, n);
    p->head_len += n;
    *bytes = text_from(*bytes, n);
    return end == NULL ? RESPONSE_IN_HEAD : parse_last_line(p);
}

struct span response_parser_feed(struct response_parser *p, struct span bytes)
{
    struct span body = {0};

    while (p->state == RESPONSE_IN_HEAD && bytes.len > 0)
        p->state = feed_head(p, &bytes);
    if (p->state == RESPONSE_IN_BODY) {
        body = span_of(bytes.data, (size_t)min_u64(bytes.len, p->n_missing));
        p->n_missing -= body.len;
        if (p->n_missing == 0)
            p->state = RESPONSE_COMPLETE;
    }
    if (bytes.len > body.len)
        p->keeps_alive = false;
    return body;
}
