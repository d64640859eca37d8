/* paging.c - the parameters prefix, start_after, cursor and limit. */
#include "node/routes/paging.h"

#include <errno.h>

#include "common/base/base64.h"

/* A cursor overrides start_after, so that a client can add it to its first query. */
static int take_cursor(struct query_param *p, struct span *out, struct err *why)
{
    struct buf *position = &p[PAGING_START_AFTER].value;

    buf_clear(position);
    if (base64_decode(position, buf_span(&p[PAGING_CURSOR].value)) != 0 ||
        position->len > KEY_LEN_MAX)
        return err_set(why, -EINVAL, "cursor is not the \"cursor\" of an earlier page");
    *out = buf_span(position);
    return position->err;
}

int paging_parse(const struct config *cfg, struct span query, struct query_param *params,
                 unsigned n, struct list_args *out, struct err *why)
{
    struct query_param *p = params;
    int err;

    p[PAGING_PREFIX] = (struct query_param){.name = "prefix"};
    p[PAGING_PREFIX_BASE64] = query_base64("prefix_base64");
    p[PAGING_START_AFTER] = (struct query_param){.name = "start_after"};
    p[PAGING_START_AFTER_BASE64] = query_base64("start_after_base64");
    p[PAGING_CURSOR] = query_base64("cursor");
    p[PAGING_LIMIT] = (struct query_param){.name = "limit"};
    *out = (struct list_args){.may_pause = true, .limit = LIST_LIMIT_DEFAULT};
    err = query_parse(query, cfg->query_plus, p, n, why);
    if (err == 0)
        err = query_bytes(&p[PAGING_PREFIX], &p[PAGING_PREFIX_BASE64], &out->prefix, why);
    if (err == 0)
        err = query_bytes(&p[PAGING_START_AFTER], &p[PAGING_START_AFTER_BASE64], &out->start_after,
                          why);
    if (err == 0 && p[PAGING_CURSOR].value.len > 0)
        err = take_cursor(p, &out->start_after, why);
    return err == 0 ? query_number(&p[PAGING_LIMIT], LIST_LIMIT_MAX, &out->limit, why) : err;
}

/* Adds the next page's position in unpadded base64url, which no URL encoder changes. */
static void add_cursor(struct json *j, struct span next)
{
    struct buf text = {0};
    size_t len = 0;

    base64_encode(&text, next);
    for (; len < text.len && text.data[len] != '='; len++) {
        if (text.data[len] == '+')
            text.data[len] = '-';
        else if (text.data[len] == '/')
            text.data[len] = '_';
    }
    json_key(j, "cursor");
    json_str(j, span_of(text.data, len));
    if (text.err != 0)
        j->out->err = text.err;
    buf_fini(&text);
}

void paging_add_next(struct json *j, bool more, struct span next)
{
    if (more) {
        json_field_key(j, "next", next);
        add_cursor(j, next);
    } else {
        json_key(j, "next");
        json_none(j);
        json_key(j, "cursor");
        json_none(j);
    }
}
