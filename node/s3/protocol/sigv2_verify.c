/*
 * sigv2_verify.c - computes a signature of version 2, with which boto3 and s3cmd presign by
 * default. It covers neither the body nor the host, and of the query only what selects a
 * resource.
 */
#include "node/s3/protocol/signature.h"

#include <ctype.h>
#include <gnutls/crypto.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/text.h"

#define SHA1_LEN 20U

/* In the order in which they are signed. */
#define SUBRESOURCES                                                                               \
    "accelerate acl analytics cors delete inventory lifecycle location logging metrics "           \
    "notification object-lock partNumber policy replication requestPayment "                       \
    "response-cache-control response-content-disposition response-content-encoding "               \
    "response-content-language response-content-type response-expires restore select tagging "     \
    "torrent uploadId uploads versionId versioning versions website"

static int compare_names(const void *a, const void *b)
{
    return strcasecmp(((const struct field *)a)->name, ((const struct field *)b)->name);
}

/* botocore moves the headers of a presigned URL into its query. */
static const struct fields *holder_of(const struct signed_request *rq, const char *name)
{
    return fields_get(rq->headers, name) != NULL ? rq->headers : rq->query;
}

static void add_line(struct buf *out, struct span text)
{
    buf_add_span(out, text);
    buf_u8(out, '\n');
}

static void collect_amz(struct fields *out, const struct fields *from)
{
    for (size_t i = 0; i < fields_count(from); i++)
        if (field_is_amz(fields_at(from, i)))
            fields_add(out, fields_at(from, i)->name, "");
}

static void add_amz_headers(struct buf *out, const struct signed_request *rq)
{
    struct fields names = {0};

    collect_amz(&names, rq->headers);
    collect_amz(&names, rq->query);
    if (fields_count(&names) > 1)
        qsort(names.list.data, fields_count(&names), sizeof(struct field), compare_names);
    for (size_t i = 0; i < fields_count(&names); i++) {
        const struct field *f = fields_at(&names, i);

        if (i > 0 && compare_names(f - 1, f) == 0)
            continue;
        for (const char *p = f->name; *p != '\0'; p++)
            buf_u8(out, (uint8_t)tolower((unsigned char)*p));
        buf_u8(out, ':');
        fields_join(holder_of(rq, f->name), f->name, out);
        buf_u8(out, '\n');
    }
    if (names.list.err < 0)
        out->err = names.list.err;
    fields_fini(&names);
}

static void add_subresources(struct buf *out, const struct fields *query)
{
    char separator = '?';

    for (struct span names = span_str(SUBRESOURCES); names.len > 0;) {
        struct span name = text_until(&names, ' ');

        for (size_t i = 0; i < fields_count(query); i++) {
            const struct field *f = fields_at(query, i);

            if (!text_is(name, f->name))
                continue;
            buf_addf(out, "%c%s%s%s", separator, f->name, f->value[0] != '\0' ? "=" : "", f->value);
            separator = '&';
        }
    }
}

static bool signs_request(const struct signature *s, const struct signed_request *rq,
                          const char *path_end, const char *secret)
{
    struct buf text = {0};
    bool matches;

    add_line(&text, span_str(rq->method));
    add_line(&text, fields_span(holder_of(rq, "Content-MD5"), "Content-MD5"));
    add_line(&text, fields_span(holder_of(rq, "Content-Type"), "Content-Type"));
    if (s->place == SIGNATURE_IN_QUERY)
        buf_add_span(&text, fields_span(rq->query, "Expires"));
    else if (fields_get(rq->headers, "x-amz-date") == NULL)
        buf_add_span(&text, fields_span(rq->headers, "Date"));
    buf_u8(&text, '\n');
    add_amz_headers(&text, rq);
    if (rq->host_bucket.len > 0)
        buf_addf(&text, "/%.*s", (int)rq->host_bucket.len, (const char *)rq->host_bucket.data);
    buf_add_span(&text, rq->raw_path);
    buf_add_str(&text, path_end);
    add_subresources(&text, rq->query);
    matches = text.err == 0 && sigv2_signs(s, buf_span(&text), secret);
    buf_fini(&text);
    return matches;
}

/* Some clients sign "/bucket/" and send "/bucket". */
static bool is_bare_bucket(const struct signed_request *rq)
{
    return rq->host_bucket.len == 0 && rq->path.len > 1 &&
           memchr(rq->path.data + 1, '/', rq->path.len - 1) == NULL;
}

/* With a line end, one parameter could stand in for two signed headers. */
static bool has_line_end(const struct fields *query)
{
    for (size_t i = 0; i < fields_count(query); i++) {
        const struct field *f = fields_at(query, i);

        if (field_is_header(f) &&
            (strpbrk(f->name, ":\n") != NULL || strchr(f->value, '\n') != NULL))
            return true;
    }
    return false;
}

enum s3_code sigv2_verify(const struct signature *s, const struct signed_request *rq,
                          const char *secret, struct err *why)
{
    if (!has_line_end(rq->query) && (signs_request(s, rq, "", secret) ||
                                     (is_bare_bucket(rq) && signs_request(s, rq, "/", secret))))
        return S3_OK;
    return err_set(why, S3_SIGNATURE_DOES_NOT_MATCH, SIGNATURE_WRONG_TEXT);
}

bool sigv2_signs(const struct signature *s, struct span text, const char *secret)
{
    uint8_t right[SHA1_LEN];

    return gnutls_hmac_fast(GNUTLS_MAC_SHA1, secret, strlen(secret), text.data, text.len, right) ==
               0 &&
           gnutls_memcmp(right, s->signature, SHA1_LEN) == 0;
}
