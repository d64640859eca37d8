/* response.c - an answer of the server, as a value. */
#include "node/http/response.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/json.h"
#include "common/proto/status.h"
#include "node/http/conditions.h"

void response_header_span(struct response *r, const char *name, struct span value)
{
    size_t start = r->headers.len;

    for (size_t i = 0; i < value.len; i++)
        if ((value.data[i] < ' ' && value.data[i] != '\t') || value.data[i] == 0x7f)
            return;
    buf_add(&r->headers, name, strlen(name) + 1);
    buf_add_span(&r->headers, value);
    buf_u8(&r->headers, 0);
    if (r->headers.err != 0)
        r->headers.len = start;
}

void response_header(struct response *r, const char *name, const char *fmt, ...)
{
    va_list ap;
    char value[1024];
    int n;

    va_start(ap, fmt);
    n = vsnprintf(value, sizeof(value), fmt, ap);
    va_end(ap);
    assert(n >= 0 && (size_t)n < sizeof(value));
    response_header_span(r, name, span_of(value, (size_t)n));
}

bool response_next_header(const struct response *r, size_t *pos, const char **name,
                          const char **value)
{
    const char *all = (const char *)r->headers.data;

    if (*pos >= r->headers.len)
        return false;
    *name = all + *pos;
    *pos += strlen(*name) + 1;
    *value = all + *pos;
    *pos += strlen(*value) + 1;
    return true;
}

void response_fini(struct response *r)
{
    buf_fini(&r->headers);
    buf_fini(&r->text);
    value_fini(&r->value);
    if (r->read_free != NULL)
        r->read_free(r->read_arg);
    *r = (struct response){0};
}

uint64_t response_len(const struct response *r)
{
    if (r->body_len > 0)
        return r->body_len;
    return r->text.len > 0 ? r->text.len : r->value.len;
}

void response_write_head(const struct response *r, uint64_t now_us, struct buf *out)
{
    char date[HTTP_DATE_LEN];
    const char *name, *value;
    size_t pos = 0;

    http_date((int64_t)now_us * 1000, date);
    buf_addf(out, "HTTP/1.1 %u %s\r\nConnection: close\r\nDate: %s\r\n", r->status,
             status_reason(r->status), date);
    while (response_next_header(r, &pos, &name, &value))
        buf_addf(out, "%s: %s\r\n", name, value);
}

void response_write(const struct response *r, uint64_t now_us, bool is_head, struct buf *out)
{
    response_write_head(r, now_us, out);
    buf_addf(out, "Content-Length: %zu\r\n\r\n", r->text.len);
    if (!is_head)
        buf_add_span(out, buf_span(&r->text));
}

void response_json(struct response *r, unsigned status, struct buf *json)
{
    r->status = status;
    response_header(r, "Content-Type", "application/json");
    r->text = *json;
    *json = (struct buf){0};
}

void response_problem(struct response *r, unsigned status, const char *fmt, ...)
{
    struct json j = {.out = &r->text};
    char detail[800];
    va_list ap;

    va_start(ap, fmt);
    vsnprintf(detail, sizeof(detail), fmt, ap);
    va_end(ap);
    r->status = status;
    response_header(r, "Content-Type", "application/problem+json");
    if (status == 503)
        response_header(r, "Retry-After", "1");
    json_begin(&j, '{');
    field_text(&j, "type", "about:blank");
    field_text(&j, "title", status_reason(status));
    field_number(&j, "status", status);
    field_text(&j, "detail", detail);
    json_end(&j, '}');
    buf_u8(&r->text, '\n');
}
