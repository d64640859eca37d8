/* metadata.c - headers and attributes. */
#include "node/s3/protocol/metadata.h"

#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "common/base/text.h"
#include "common/proto/attrs/attr_list.h"
#include "node/s3/protocol/integrity.h"

#define META_PREFIX "x-amz-meta-"
#define USER_PREFIX "user."
#define TYPE_LEN_MAX 255u
#define DEFAULT_TYPE "application/octet-stream"

static const struct standard_header {
    const char *name, *attr, *param, *fallback;
} standard[] = {
    {"Cache-Control", "user.Cache-Control", "response-cache-control", "no-cache"},
    {"Content-Disposition", "user.Content-Disposition", "response-content-disposition", NULL},
    {"Content-Encoding", ENCODING_ATTR, "response-content-encoding", NULL},
    {"Content-Language", "user.Content-Language", "response-content-language", NULL},
    {"Expires", "user.Expires", "response-expires", NULL},
};
#define N_STANDARD (sizeof(standard) / sizeof(standard[0]))

static bool is_header_value(struct span value)
{
    for (size_t i = 0; i < value.len; i++)
        if (iscntrl(value.data[i]) && value.data[i] != '\t')
            return false;
    return true;
}

static bool is_header_name(struct span name)
{
    for (size_t i = 0; i < name.len; i++)
        if (!isalnum(name.data[i]) && strchr("!#$%&'*+-.^_`|~", name.data[i]) == NULL)
            return false;
    return name.len > 0;
}

/* --- from headers ----------------------------------------------------------------------------- */

/* aws-chunked describes the request, not the object. */
static void drop_aws_chunked(struct buf *codings)
{
    struct buf kept = {.err = codings->err};

    for (struct span rest = buf_span(codings); rest.len > 0;) {
        struct span coding = text_until(&rest, ',');

        if (text_is(text_trim(coding), "aws-chunked"))
            continue;
        if (kept.len > 0)
            buf_u8(&kept, ',');
        buf_add_span(&kept, kept.len > 0 ? coding : text_trim(coding));
    }
    buf_fini(codings);
    *codings = kept;
}

static enum s3_code take_standard(const struct fields *headers, const struct standard_header *h,
                                  struct buf *value, struct buf *attrs, struct err *why)
{
    buf_clear(value);
    fields_join(headers, h->name, value);
    if (strcmp(h->name, "Content-Encoding") == 0)
        drop_aws_chunked(value);
    if (value->len > METADATA_HEADER_MAX || !is_header_value(buf_span(value)))
        return err_set(why, S3_INVALID_ARGUMENT, "%s has over %u bytes, or a control character",
                       h->name, METADATA_HEADER_MAX);
    if (value->len > 0)
        attr_add(attrs, ATTR_XATTR, span_str(h->attr), buf_span(value));
    return value->err < 0 ? s3_no_memory(why) : S3_OK;
}

/* *total: the length of the metadata so far. */
static enum s3_code take_meta(const struct fields *headers, const char *header, struct buf *value,
                              size_t *total, struct buf *attrs, struct err *why)
{
    const char *name = header + strlen(META_PREFIX);
    char attr[ATTR_NAME_LEN_MAX + 1];

    if ((size_t)snprintf(attr, sizeof(attr), USER_PREFIX "%s", name) >= sizeof(attr) ||
        !is_header_name(span_str(name)) || strncasecmp(name, "kvfs.", strlen("kvfs.")) == 0)
        return err_set(why, S3_INVALID_ARGUMENT,
                       "%.300s: the name is too long, reserved or invalid", header);
    for (char *p = attr; *p != '\0'; p++)
        *p = (char)tolower((unsigned char)*p);
    if (xattr_find(buf_span(attrs), attr, NULL))
        return S3_OK; /* joined with its first line */
    buf_clear(value);
    fields_join(headers, header, value);
    *total += strlen(name) + value->len;
    if (*total > METADATA_LEN_MAX)
        return err_set(why, S3_METADATA_TOO_LARGE, "x-amz-meta-* have at most %u bytes in all",
                       METADATA_LEN_MAX);
    if (!is_header_value(buf_span(value)))
        return err_set(why, S3_INVALID_ARGUMENT, "%s holds a control character", header);
    attr_add(attrs, ATTR_XATTR, span_str(attr), buf_span(value));
    return value->err < 0 ? s3_no_memory(why) : S3_OK;
}

enum s3_code metadata_from_headers(const struct fields *headers, struct buf *attrs, struct err *why)
{
    struct span type = fields_span(headers, "Content-Type");
    enum s3_code code = S3_OK;
    struct buf value = {0};
    size_t total = 0;

    if (type.len > TYPE_LEN_MAX || !is_header_value(type))
        return err_set(why, S3_INVALID_ARGUMENT,
                       "Content-Type has over %u bytes, or a control character", TYPE_LEN_MAX);
    if (type.len > 0 && !text_is(type, DEFAULT_TYPE))
        attr_add(attrs, ATTR_CONTENT_TYPE, (struct span){0}, type);
    for (size_t i = 0; i < N_STANDARD && code == S3_OK; i++)
        code = take_standard(headers, &standard[i], &value, attrs, why);
    for (size_t i = 0; i < fields_count(headers) && code == S3_OK; i++) {
        const char *header = fields_at(headers, i)->name;

        if (strncasecmp(header, META_PREFIX, strlen(META_PREFIX)) == 0)
            code = take_meta(headers, header, &value, &total, attrs, why);
    }
    buf_fini(&value);
    return code == S3_OK && attrs->err < 0 ? s3_no_memory(why) : code;
}

/* --- of a record ------------------------------------------------------------------------------ */

static bool is_metadata(enum attr_kind kind, struct span name)
{
    return kind == ATTR_CONTENT_TYPE || span_has_prefix(name, span_str(USER_PREFIX));
}

/* Clients keep some about the value, and would trust them after another writer has changed it. */
static bool still_holds(const struct record *rec, struct span name)
{
    struct integrity integrity;

    if (span_eq(name, span_str(ENCODING_ATTR)))
        return record_encoding(rec).len > 0;
    if (text_is(name, "user.md5chksum"))
        return integrity_of_record(rec, &integrity);
    if (text_is(name, "user.mtime") || text_is(name, "user.s3cmd-attrs"))
        return integrity_of_record(rec, &integrity) && integrity.mtime_ns == rec->mtime_ns;
    return true;
}

void metadata_of_record(const struct record *rec, struct buf *attrs)
{
    struct span name, value;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(rec->attrs, &pos, &kind, &name, &value) > 0;)
        if (is_metadata(kind, name) && still_holds(rec, name))
            attr_add(attrs, kind, name, value);
}

void metadata_others(const struct record *rec, struct buf *attrs)
{
    struct span name, value;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(rec->attrs, &pos, &kind, &name, &value) > 0;)
        if (!is_metadata(kind, name) && !span_has_prefix(name, span_str(INTEGRITY_ATTR)))
            attr_add(attrs, kind, name, value);
}

/* --- to headers ------------------------------------------------------------------------------- */

/* stored: empty if the object has none. */
static void add_standard(struct response *r, const struct standard_header *h, struct span stored,
                         const struct fields *query)
{
    struct span value = fields_span(query, h->param);

    if (value.len == 0 && stored.len <= METADATA_HEADER_MAX)
        value = stored;
    if (value.len > 0 && is_header_value(value))
        response_header_span(r, h->name, value);
    else if (h->fallback != NULL)
        response_header_span(r, h->name, span_str(h->fallback));
}

static bool is_standard(struct span attr)
{
    for (size_t i = 0; i < N_STANDARD; i++)
        if (span_eq(attr, span_str(standard[i].attr)))
            return true;
    return false;
}

/* A mount can set attributes that no header can carry. S3 has a header that counts them. */
static void add_meta(struct response *r, struct span attrs)
{
    char header[sizeof(META_PREFIX) + ATTR_NAME_LEN_MAX];
    size_t room = METADATA_LEN_MAX;
    unsigned n_missing = 0;
    struct span attr, value;
    enum attr_kind kind;

    for (size_t pos = 0; attr_next(attrs, &pos, &kind, &attr, &value) > 0;) {
        struct span name;

        if (kind != ATTR_XATTR || is_standard(attr))
            continue;
        name = text_from(attr, strlen(USER_PREFIX));
        if (name.len + value.len > room || !is_header_name(name) || !is_header_value(value)) {
            n_missing++;
            continue;
        }
        room -= name.len + value.len;
        (void)snprintf(header, sizeof(header), META_PREFIX "%.*s", (int)name.len,
                       (const char *)name.data);
        response_header_span(r, header, value.len > 0 ? value : span_str(" ")); /* or it is lost */
    }
    if (n_missing > 0)
        response_header(r, "x-amz-missing-meta", "%u", n_missing);
}

void metadata_to_headers(const struct record *rec, const struct fields *query,
                         const char *default_type, struct response *r)
{
    const struct standard_header type = {"Content-Type", NULL, "response-content-type",
                                         default_type};
    struct buf attrs = {0};
    struct span stored = {0};

    metadata_of_record(rec, &attrs);
    (void)attr_find(buf_span(&attrs), ATTR_CONTENT_TYPE, (struct span){0}, &stored);
    add_standard(r, &type, stored, query);
    for (size_t i = 0; i < N_STANDARD; i++) {
        stored = (struct span){0};
        (void)xattr_find(buf_span(&attrs), standard[i].attr, &stored);
        add_standard(r, &standard[i], stored, query);
    }
    add_meta(r, buf_span(&attrs));
    if (attrs.err < 0)
        r->headers.err = attrs.err;
    buf_fini(&attrs);
}
