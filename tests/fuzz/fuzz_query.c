/*
 * fuzz_query.c - the part of a URL after '?', and base64: what is accepted means the same when it
 * is written again.
 *
 * Input: what (0 a query, 1 bytes to encode in base64, 2 base64 text), then its bytes.
 */
#include "tests/fuzz/fuzz.h"

#include <errno.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/proto/keypath.h"
#include "node/http/query.h"
#include "tests/lib/unit/key_url.h"

enum { PREFIX, PREFIX_BASE64, START_AFTER, START_AFTER_BASE64, CURSOR, DELIMITER, LIMIT, N_PARAMS };

/* Those of a listing (routes_list.c). */
static const char *const names[N_PARAMS] = {
    "prefix", "prefix_base64", "start_after", "start_after_base64", "cursor", "delimiter", "limit"};

static void params_init(struct query_param *p)
{
    for (unsigned i = 0; i < N_PARAMS; i++)
        p[i] = (struct query_param){.name = names[i]};
}

/* Written again, percent-encoded and in order, it means the same. */
static void claim_again(struct query_param *p)
{
    struct query_param again[N_PARAMS];
    struct buf text = {0};
    struct err err = {""};

    params_init(again);
    for (unsigned i = 0; i < N_PARAMS; i++) {
        if (!p[i].given)
            continue;
        if (text.len > 0)
            buf_u8(&text, '&');
        buf_add_str(&text, names[i]);
        buf_u8(&text, '=');
        key_to_url(&text, buf_span(&p[i].value));
    }
    CLAIM(query_parse(buf_span(&text), PLUS_SPACE, again, N_PARAMS, &err) == 0);
    for (unsigned i = 0; i < N_PARAMS; i++) {
        CLAIM(again[i].given == p[i].given);
        CLAIM(span_eq(buf_span(&again[i].value), buf_span(&p[i].value)));
    }
    buf_fini(&text);
    query_fini(again, N_PARAMS);
}

static void try_decode(struct span text)
{
    struct buf bytes = {0}, again = {0}, twice = {0};
    int err;

    buf_u8(&bytes, 'x'); /* must stay */
    err = base64_decode(&bytes, text);
    CLAIM(err == 0 || err == -EINVAL);
    CLAIM(bytes.len >= 1 && bytes.data[0] == 'x' && (err == 0 || bytes.len == 1));
    if (err == 0) {
        struct span got = span_of(bytes.data + 1, bytes.len - 1);
        size_t n = text.len;

        while (n > 0 && text.len - n < 2 && text.data[n - 1] == '=')
            n--;
        CLAIM(got.len == n * 3 / 4);
        base64_encode(&again, got);
        CLAIM(again.len % 4 == 0);
        CLAIM(base64_decode(&twice, buf_span(&again)) == 0);
        CLAIM(span_eq(buf_span(&twice), got));
    }
    buf_fini(&bytes);
    buf_fini(&again);
    buf_fini(&twice);
}

static void try_encode(struct span bytes)
{
    struct buf text = {0}, back = {0};

    base64_encode(&text, bytes);
    CLAIM(text.len == (bytes.len + 2) / 3 * 4);
    CLAIM(base64_decode(&back, buf_span(&text)) == 0);
    CLAIM(span_eq(buf_span(&back), bytes));
    /* A listing's cursor is the same text in the URL alphabet, without padding. */
    text.len = (bytes.len * 4 + 2) / 3;
    for (size_t i = 0; i < text.len; i++)
        if (text.data[i] == '+' || text.data[i] == '/')
            text.data[i] = text.data[i] == '+' ? '-' : '_';
    buf_clear(&back);
    CLAIM(base64_decode(&back, buf_span(&text)) == 0);
    CLAIM(span_eq(buf_span(&back), bytes));
    buf_fini(&text);
    buf_fini(&back);
}

static void try_number(const struct query_param *p, uint32_t max)
{
    struct span digits = buf_span(&p->value);
    struct buf again = {0};
    struct err err = {""};
    uint32_t n = 0;

    if (query_number(p, max, &n, &err) < 0 || !p->given) {
        CLAIM(n == 0 && p->given == (err.msg[0] != '\0'));
        return;
    }
    while (digits.data[0] == '0')
        digits = span_of(digits.data + 1, digits.len - 1);
    buf_addf(&again, "%u", n);
    CLAIM(n >= 1 && n <= max && span_eq(buf_span(&again), digits));
    buf_fini(&again);
}

static void try_query(struct span text)
{
    struct query_param p[N_PARAMS];
    struct err err = {""};
    int r;

    params_init(p);
    r = query_parse(text, PLUS_SPACE, p, N_PARAMS, &err);
    CLAIM(r == 0 || r == -EINVAL || r == -ENAMETOOLONG);
    if (r < 0) {
        CLAIM(err.msg[0] != '\0');
    } else {
        for (unsigned i = 0; i < N_PARAMS; i++) {
            CLAIM(p[i].given || p[i].value.len == 0);
            CLAIM(p[i].value.len == 0 || key_check(buf_span(&p[i].value)) == 0);
        }
        claim_again(p);
        try_number(&p[LIMIT], LIST_LIMIT_MAX);
        try_number(&p[LIMIT], UINT32_MAX);
        try_decode(buf_span(&p[PREFIX_BASE64].value));
        try_decode(buf_span(&p[START_AFTER_BASE64].value));
        try_decode(buf_span(&p[CURSOR].value));
    }
    query_fini(p, N_PARAMS);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};

    switch (input_pick(&in, 3)) {
    case 0:
        try_query(input_rest(&in));
        break;
    case 1:
        try_encode(input_rest(&in));
        break;
    default:
        try_decode(input_rest(&in));
    }
    return 0;
}
