/* query.c - the query string of a URL. */
#include "node/http/query.h"

#include <errno.h>
#include <string.h>

#include "common/base/base64.h"
#include "common/base/limits.h"
#include "common/base/text.h"
#include "common/proto/keypath.h"

struct query_param query_base64(const char *name)
{
    return (struct query_param){name, .max = (KEY_LEN_MAX + 2) / 3 * 4, .is_base64 = true};
}

static int decode_value(struct query_param *p, struct span text, enum query_plus plus)
{
    int err = url_decode(&p->value, text, p->max != 0 ? p->max : KEY_LEN_MAX);

    if (err != 0 || plus == PLUS_LITERAL || p->is_base64)
        return err;
    /* Only a raw '+' is a space, not one that was decoded from %2B. */
    for (size_t from = 0, to = 0; from < text.len; to++) {
        if (text.data[from] == '+')
            p->value.data[to] = ' ';
        from += text.data[from] == '%' ? 3 : 1;
    }
    return 0;
}

static int parse_one(struct span name, struct span value, enum query_plus plus,
                     struct query_param *params, unsigned n, struct err *err)
{
    for (unsigned i = 0; i < n; i++) {
        struct query_param *p = &params[i];
        int r;

        if (!span_eq(name, span_str(p->name)))
            continue;
        if (p->given)
            return err_set(err, -EINVAL, "query parameter %s is given twice", p->name);
        p->given = true;
        r = decode_value(p, value, plus);
        if (r == -ENAMETOOLONG)
            return err_set(err, r, "query parameter %s is too long", p->name);
        if (r == -ENOMEM)
            return err_set(err, r, "out of memory");
        if (r != 0)
            return err_set(err, r, "query parameter %s holds a bad %%-escape or a NUL", p->name);
        return 0;
    }
    return err_set(err, -EINVAL, "unknown query parameter %.*s (a '?' in a key is written %%3F)",
                   (int)(name.len < 64 ? name.len : 64), (const char *)name.data);
}

int query_parse(struct span query, enum query_plus plus, struct query_param *params, unsigned n,
                struct err *err)
{
    while (query.len > 0) {
        struct span value = text_until(&query, '&');
        struct span name = text_until(&value, '=');
        int r;

        if (name.len == 0 && value.len == 0)
            continue;
        r = parse_one(name, value, plus, params, n, err);
        if (r != 0)
            return r;
    }
    return 0;
}

void query_fini(struct query_param *params, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        buf_fini(&params[i].value);
}

int query_bytes(struct query_param *plain, struct query_param *coded, struct span *out,
                struct err *why)
{
    if (plain->given && coded->given)
        return err_set(why, -EINVAL, "%s and %s exclude each other", plain->name, coded->name);
    if (coded->given && base64_decode(&plain->value, buf_span(&coded->value)) != 0)
        return err_set(why, -EINVAL, "%s is not base64", coded->name);
    if (plain->value.len > KEY_LEN_MAX)
        return err_set(why, -EINVAL, "%s is too long", coded->name);
    if (plain->value.err != 0)
        return err_set(why, plain->value.err, "out of memory");
    *out = buf_span(&plain->value);
    return 0;
}

int query_number(const struct query_param *p, uint32_t max, uint32_t *out, struct err *why)
{
    uint64_t n = 0;

    if (!p->given)
        return 0;
    for (size_t i = 0; i < p->value.len && n <= max; i++) {
        unsigned d = p->value.data[i] - (unsigned)'0';

        n = d > 9 ? UINT64_MAX : n * 10 + d;
    }
    if (n == 0 || n > max)
        return err_set(why, -EINVAL, "%s is a number from 1 to %u", p->name, (unsigned)max);
    *out = (uint32_t)n;
    return 0;
}
