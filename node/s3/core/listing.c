/* listing.c - what listings share. */
#include "node/s3/core/listing.h"

#include <string.h>

#include "common/base/base64.h"
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "node/s3/protocol/xml_write.h"

static enum s3_code allow_prefix(const struct s3_request *rq, struct span prefix, struct err *why)
{
    struct buf key = {0};
    enum s3_code code;

    buf_add_span(&key, rq->name.dir);
    buf_add_span(&key, prefix);
    code = key.err < 0 ? s3_no_memory(why) : s3_allow(rq, ROLE_READ_ONLY, buf_span(&key), why);
    buf_fini(&key);
    return code;
}

enum s3_code listing_take(struct listing *l, const struct s3_request *rq, const char *limit_param,
                          struct err *why)
{
    struct span encoding = fields_span(&rq->query, "encoding-type");
    uint64_t limit = WALK_PAGE_MAX;
    enum s3_code code = s3_number(rq, limit_param, &limit, why);

    if (code != S3_OK)
        return code;
    if (encoding.len > 0 && !text_is(encoding, "url"))
        return err_set(why, S3_INVALID_ARGUMENT, "encoding-type can only be url");
    l->url_encoded = encoding.len > 0;
    l->walk.prefix = fields_span(&rq->query, "prefix");
    l->walk.delimiter = fields_span(&rq->query, "delimiter");
    l->walk.limit = min_u64(limit, WALK_PAGE_MAX);
    return allow_prefix(rq, l->walk.prefix, why);
}

void listing_add_common(const struct listing *l, const struct walk *w, struct buf *out)
{
    if (l->walk.delimiter.len > 0)
        xml_key(out, "Delimiter", l->walk.delimiter, l->url_encoded);
    if (l->url_encoded)
        xml_text(out, "EncodingType", span_str("url"));
    xml_bool(out, "IsTruncated", w->truncated);
    for (size_t i = 0; i < w->n; i++) {
        if (w->items[i].kind != ITEM_PREFIX)
            continue;
        xml_open(out, "CommonPrefixes");
        xml_key(out, "Prefix", walk_name(w, i), l->url_encoded);
        xml_close(out, "CommonPrefixes");
    }
}

enum s3_code listing_take_token(const struct s3_request *rq, struct buf *name, struct err *why)
{
    if (base64_decode(name, fields_span(&rq->query, "continuation-token")) < 0 ||
        (name->len > 0 && memchr(name->data, 0, name->len) != NULL))
        return err_set(why, S3_INVALID_ARGUMENT, "continuation-token is not of an earlier page");
    return name->err < 0 ? s3_no_memory(why) : S3_OK;
}

void listing_add_token(struct buf *out, const char *element, struct span name)
{
    xml_open(out, element);
    base64_encode(out, name);
    xml_close(out, element);
}
