/* op_put.c - PutObject, its equivalent for a form, and UploadPart. */
#include <ctype.h>
#include <string.h>

#include "common/base/text.h"
#include "node/s3/core/bucket.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/multipart.h"
#include "node/s3/core/store.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/xml_write.h"

#define REDIRECT_LEN_MAX 2048U

/* --- PutObject -------------------------------------------------------------------------------- */

static void write_object(struct s3_request *rq)
{
    store_take_body(rq);
    s3_write(rq, rq->name.key, store_edit, store_reply);
}

/* The bucket may have been deleted while the body arrived. */
static void put_object(struct s3_request *rq)
{
    bucket_require(rq, write_object);
}

const struct s3_operation op_put_object = {
    .method = "PUT",
    .target = TARGET_OBJECT,
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_STORES,
    .needs = NEEDS_BUCKET,
    .body = BODY_DATA,
    .tells_expiry = true,
    .check = store_take_headers,
    .run = put_object,
};

/* --- PostObject ------------------------------------------------------------------------------- */

/* Returns empty unless the form names a page to go on to. */
static struct span redirect_of(const struct fields *form)
{
    struct span url = fields_span(form, "success_action_redirect");

    if (url.len == 0)
        url = fields_span(form, "redirect");
    if (span_has_prefix(url, span_str("https://")) || span_has_prefix(url, span_str("http://")))
        return url;
    return (struct span){0};
}

static void add_redirect(struct buf *out, const struct s3_request *rq, const char *etag)
{
    struct span fragment = redirect_of(&rq->headers), url = text_until(&fragment, '#');

    buf_add_span(out, url);
    buf_add_str(out, memchr(url.data, '?', url.len) != NULL ? "&bucket=" : "?bucket=");
    text_uri_encode(out, rq->name.bucket, SLASHES_ENCODED);
    buf_add_str(out, "&key=");
    text_uri_encode(out, rq->name.object, SLASHES_ENCODED);
    buf_add_str(out, "&etag=");
    text_uri_encode(out, span_str(etag), SLASHES_ENCODED);
    buf_add_str(out, fragment.len > 0 ? "#" : "");
    buf_add_span(out, fragment);
}

static void add_location(struct buf *out, const struct s3_request *rq)
{
    buf_add_str(out, exchange_is_tls(rq->x) ? "https://" : "http://");
    buf_add_span(out, request_host(rq->x));
    text_uri_encode(out, rq->name.path, SLASHES_KEPT);
}

static void add_post_response(struct response *r, const struct s3_request *rq, struct span location,
                              const char *etag)
{
    response_header(r, "Content-Type", "application/xml");
    buf_add_str(&r->text, XML_DECLARATION "<PostResponse>");
    xml_text(&r->text, "Location", location);
    xml_text(&r->text, "Bucket", rq->name.bucket);
    xml_text(&r->text, "Key", rq->name.object);
    xml_text(&r->text, "ETag", span_str(etag));
    xml_close(&r->text, "PostResponse");
}

static void reply_to_form(struct s3_request *rq)
{
    struct span wanted = fields_span(&rq->headers, "success_action_status");
    struct response r = {.status = text_is(wanted, "200")   ? 200
                                   : text_is(wanted, "201") ? 201
                                                            : 204};
    struct buf location = {0};
    char etag[ETAG_SIZE];

    store_etag(rq, etag);
    if (redirect_of(&rq->headers).len > 0) {
        r.status = 303;
        add_redirect(&location, rq, etag);
    } else {
        add_location(&location, rq);
    }
    if (r.status == 201)
        add_post_response(&r, rq, buf_span(&location), etag);
    response_header_span(&r, "Location", buf_span(&location));
    response_header_span(&r, "ETag", span_str(etag));
    store_add_expiry(rq, &r);
    integrity_checksum_header(&rq->object.integrity, &r);
    buf_fini(&location);
    s3_reply(rq, &r);
}

static void write_file(struct s3_request *rq)
{
    store_take_body(rq);
    s3_write(rq, rq->name.key, store_edit, reply_to_form);
}

static void post_object(struct s3_request *rq)
{
    bucket_require(rq, write_file);
}

static enum s3_code check_form(struct s3_request *rq, struct err *why)
{
    struct span url = redirect_of(&rq->headers);

    for (size_t i = 0; i < url.len; i++)
        if (iscntrl(url.data[i]) || i == REDIRECT_LEN_MAX)
            return err_set(why, S3_INVALID_ARGUMENT,
                           "the redirect has over %u bytes, or a control character",
                           REDIRECT_LEN_MAX);
    return store_take_headers(rq, why);
}

const struct s3_operation op_post_object = {
    .method = "POST",
    .target = TARGET_BUCKET,
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_STORES,
    .body = BODY_DATA,
    .tells_expiry = true,
    .check = check_form,
    .run = post_object,
};

/* --- UploadPart ------------------------------------------------------------------------------- */

static void put_part(struct s3_request *rq)
{
    struct span key = multipart_part_key(rq);

    if (key.len == 0)
        return;
    store_take_body(rq);
    s3_write(rq, key, store_edit, store_reply);
}

const struct s3_operation op_upload_part = {
    .method = "PUT",
    .target = TARGET_OBJECT,
    .param = "uploadId",
    .params = "partNumber",
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_ALLOWED,
    .needs = NEEDS_UPLOAD,
    .body = BODY_DATA,
    .check = multipart_take_part,
    .run = put_part,
};
