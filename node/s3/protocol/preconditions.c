/* preconditions.c - evaluates conditions in the order of RFC 9110, section 13.2.2. */
#include "node/s3/protocol/preconditions.h"

#include <errno.h>

#include "common/base/text.h"
#include "common/proto/attrs/ctime.h"
#include "node/http/conditions.h"
#include "node/s3/protocol/integrity.h"

#define NS_PER_S 1000000000

struct preconditions preconditions_of_target(const struct fields *headers)
{
    return (struct preconditions){
        fields_get(headers, "If-Match"),
        fields_get(headers, "If-None-Match"),
        fields_get(headers, "If-Modified-Since"),
        fields_get(headers, "If-Unmodified-Since"),
    };
}

struct preconditions preconditions_of_source(const struct fields *headers)
{
    return (struct preconditions){
        fields_get(headers, "x-amz-copy-source-if-match"),
        fields_get(headers, "x-amz-copy-source-if-none-match"),
        fields_get(headers, "x-amz-copy-source-if-modified-since"),
        fields_get(headers, "x-amz-copy-source-if-unmodified-since"),
    };
}

/* Up to 0.3.0 the version was the ETag of an object without an MD5. */
bool record_has_etag(const struct record *rec, struct span list)
{
    char etag[ETAG_SIZE], version[BALLOT_TEXT_LEN];

    record_etag(rec, etag);
    ballot_text(rec->version, version);
    while (list.len > 0) {
        struct span item = text_trim(text_until(&list, ',')), tag = text_unquote(item);

        if (text_is(item, "*") || span_eq(tag, text_unquote(span_str(etag))) ||
            span_eq(tag, span_str(version)))
            return true;
    }
    return false;
}

static bool has_tag(const struct record *rec, const char *list)
{
    return record_has_etag(rec, span_str(list));
}

/* False: there is no valid date, and so no condition. */
static bool take_date(const char *date, int64_t *seconds)
{
    return date != NULL && http_date_parse(date, seconds) == 0;
}

/* A client that repeats Last-Modified must pass, or it could never read a file from cp -p. */
static bool has_changed(const struct preconditions *p, const struct record *rec)
{
    int64_t since_s;

    if (p->match != NULL)
        return !has_tag(rec, p->match);
    return take_date(p->unmodified_since, &since_s) && since_s != rec->mtime_ns / NS_PER_S &&
           record_last_change_s(rec) > since_s;
}

unsigned preconditions_read(const struct preconditions *p, const struct record *rec)
{
    int64_t since_s;

    if (has_changed(p, rec))
        return 412;
    if (p->none_match != NULL)
        return has_tag(rec, p->none_match) ? 304 : 0;
    return take_date(p->modified_since, &since_s) && record_last_change_s(rec) <= since_s ? 304 : 0;
}

int preconditions_write(const struct preconditions *p, const struct record *cur)
{
    if (!record_is_live(cur))
        return p->match != NULL ? -ENOENT : 0;
    if (has_changed(p, cur) || (p->none_match != NULL && has_tag(cur, p->none_match)))
        return -ECANCELED;
    return 0;
}
