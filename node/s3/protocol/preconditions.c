/* preconditions.c - evaluates conditions in the order of RFC 9110, section 13.2.2. */
#include "node/s3/protocol/preconditions.h"

#include <errno.h>

#include "node/http/conditions.h"
#include "node/s3/protocol/seal.h"
#include "node/s3/protocol/text.h"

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

bool etag_is_listed(struct span list, const char *etag)
{
    while (list.len > 0) {
        struct span tag = text_trim(text_until(&list, ','));

        if (text_is(tag, "*") || span_eq(text_unquote(tag), text_unquote(span_str(etag))))
            return true;
    }
    return false;
}

static bool has_tag(const struct record *rec, const char *list)
{
    char etag[ETAG_SIZE];

    record_etag(rec, etag);
    return etag_is_listed(span_str(list), etag);
}

/* Sets *modified. False: there is no valid date, and so no condition. */
static bool compare_date(const struct record *rec, const char *date, bool *modified)
{
    int64_t seconds;

    if (date == NULL || http_date_parse(date, &seconds) < 0)
        return false;
    *modified = rec->mtime_ns / 1000000000 > seconds;
    return true;
}

static bool has_changed(const struct preconditions *p, const struct record *rec)
{
    bool modified;

    if (p->match != NULL)
        return !has_tag(rec, p->match);
    return compare_date(rec, p->unmodified_since, &modified) && modified;
}

unsigned preconditions_read(const struct preconditions *p, const struct record *rec)
{
    bool modified;

    if (has_changed(p, rec))
        return 412;
    if (p->none_match != NULL)
        return has_tag(rec, p->none_match) ? 304 : 0;
    return compare_date(rec, p->modified_since, &modified) && !modified ? 304 : 0;
}

int preconditions_write(const struct preconditions *p, const struct record *cur)
{
    if (!record_is_live(cur))
        return p->match != NULL ? -ENOENT : 0;
    if (has_changed(p, cur) || (p->none_match != NULL && has_tag(cur, p->none_match)))
        return -ECANCELED;
    return 0;
}
