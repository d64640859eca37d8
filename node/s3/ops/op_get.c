/* op_get.c - GetObject, HeadObject and GetObjectTagging. */
#include <errno.h>
#include <inttypes.h>

#include "node/routes/download.h"
#include "node/s3/core/bucket.h"
#include "node/s3/core/calls.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/metadata.h"
#include "node/s3/protocol/text.h"
#include "node/s3/protocol/xml_write.h"

struct get {
    struct s3_request *rq;
    struct download download;
};

static struct s3_request *request_of(struct download *d)
{
    return container_of(d, struct get, download)->rq;
}

static void reply_no_such_key(struct s3_request *rq)
{
    s3_fail_errno(rq, -ENOENT, NULL);
}

static void add_headers(const struct s3_request *rq, const struct record *rec, const char *etag,
                        struct response *r)
{
    char date[HTTP_DATE_LEN];

    http_date(rec->mtime_ns, date);
    response_header_span(r, "ETag", span_str(etag));
    response_header_span(r, "Last-Modified", span_str(date));
    response_header_span(r, "Content-Security-Policy", span_str("sandbox"));
    response_header_span(r, "X-Content-Type-Options", span_str("nosniff"));
    metadata_to_headers(rec, &rq->query, r);
}

static const struct range *accept_record(struct download *d, const struct record *rec,
                                         struct response *r)
{
    static const struct range whole;
    struct s3_request *rq = request_of(d);
    const struct preconditions conditions = preconditions_of_target(&rq->headers);
    const char *if_range = fields_get(&rq->headers, "If-Range");
    char etag[ETAG_SIZE];
    struct seal seal;

    if (!record_is_live(rec)) { /* only then may the bucket be absent */
        bucket_require(rq, reply_no_such_key);
        return NULL;
    }
    r->status = preconditions_read(&conditions, rec);
    if (r->status == 412) {
        s3_fail_errno(rq, -ECANCELED, NULL);
        return NULL;
    }
    (void)seal_of_record(rec, &seal);
    seal_etag(&seal, rec, etag);
    add_headers(rq, rec, etag, r);
    if (r->status == 304) {
        r->body_len = rec->size; /* announced, not sent */
        s3_reply(rq, r);
        return NULL;
    }
    if (d->range.kind != RANGE_NONE &&
        (if_range == NULL || record_has_etag(rec, span_str(if_range))))
        return &d->range;
    if (text_is(fields_span(&rq->headers, "x-amz-checksum-mode"), "ENABLED"))
        seal_checksum_header(&seal, r);
    return &whole;
}

static void reply_unsatisfiable(struct download *d, const struct record *rec, struct response *r)
{
    struct err why;

    err_set(&why, -ERANGE, "the object has %" PRIu64 " bytes", rec->size);
    s3_error_response(r, S3_INVALID_RANGE, why.msg);
    s3_reply(request_of(d), r);
}

static void reply_unread(struct download *d, int err, const struct err *why)
{
    s3_fail_errno(request_of(d), err, why);
}

static void run(struct s3_request *rq)
{
    static const struct download_ops ops = {accept_record, reply_unsatisfiable, reply_unread};
    struct get *g = rq->state;

    g->rq = rq;
    g->download = (struct download){
        .ops = &ops,
        .service = rq->service,
        .x = rq->x,
        .args = s3_read_args(rq, rq->name.key, WANTS_SNAPSHOT),
        .range = range_parse(fields_get(&rq->headers, "Range")),
    };
    download_start(&g->download);
}

static void fini(void *state)
{
    download_fini(&((struct get *)state)->download);
}

const struct s3_operation op_get_object = {
    .method = "GET",
    .target = TARGET_OBJECT,
    .params = "response-*",
    .role = ROLE_READ_ONLY,
    .state_size = sizeof(struct get),
    .run = run,
    .fini = fini,
};

const struct s3_operation op_head_object = {
    .method = "HEAD",
    .target = TARGET_OBJECT,
    .params = "response-*",
    .role = ROLE_READ_ONLY,
    .state_size = sizeof(struct get),
    .run = run,
    .fini = fini,
};

/* --- GetObjectTagging ------------------------------------------------------------------------- */

/* No object can have tags, but the aws CLI asks for them before it copies a large one. */
static void reply_no_tags(struct s3_request *rq)
{
    struct response r = {0};

    if (!record_is_live(&rq->read.rec.rec)) {
        bucket_require(rq, reply_no_such_key);
        return;
    }
    xml_begin(&r.text, "Tagging");
    xml_text(&r.text, "TagSet", span_str(""));
    s3_reply_xml(rq, &r, "Tagging");
}

static void read_for_tags(struct s3_request *rq)
{
    s3_read(rq, rq->name.key, WANTS_RECORD, reply_no_tags);
}

const struct s3_operation op_get_object_tagging = {
    .method = "GET",
    .target = TARGET_OBJECT,
    .param = "tagging",
    .role = ROLE_READ_ONLY,
    .run = read_for_tags,
};
