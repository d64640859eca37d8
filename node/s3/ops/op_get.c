/* op_get.c - GetObject and HeadObject. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>

#include "common/base/text.h"
#include "node/routes/download.h"
#include "node/s3/core/bucket.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/known_rules.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/documents.h"
#include "node/s3/protocol/metadata.h"
#include "node/s3/protocol/parts.h"

struct get {
    struct s3_request *rq;
    struct download download;
    uint64_t part; /* 0: none is asked for */
    struct range of_part;
};

static struct s3_request *request_of(struct download *d)
{
    return container_of(d, struct get, download)->rq;
}

static void add_headers(const struct get *g, const struct record *rec, const char *etag,
                        struct response *r)
{
    char date[HTTP_DATE_LEN];

    http_date(rec->mtime_ns, date);
    response_header_span(r, "ETag", span_str(etag));
    response_header_span(r, "Last-Modified", span_str(date));
    response_header_span(r, "Content-Security-Policy",
                         span_str(download_policy(&g->download, rec)));
    response_header_span(r, "X-Content-Type-Options", span_str("nosniff"));
    response_header_span(r, "Vary", span_str("Origin"));
    known_rules_add_header(g->rq, rec, r);
    metadata_to_headers(rec, &g->rq->query, download_default_type(&g->download), r);
}

static bool wants_checksum(const struct s3_request *rq)
{
    return text_is(fields_span(&rq->headers, "x-amz-checksum-mode"), "ENABLED");
}

/* Returns as accept_record(). */
static const struct range *accept_part(struct get *g, const struct record *rec,
                                       struct integrity integrity, struct response *r)
{
    const struct part_table table = part_table_of(rec, &integrity);
    struct part part;

    if (g->part > table.n) {
        s3_fail(g->rq, S3_INVALID_PART, "the object's last part is %u", table.n);
        return NULL;
    }
    part = part_table_at(&table, (unsigned)g->part);
    if (integrity.n_parts > 0 || integrity.md5.algorithm == ALGORITHM_NONE)
        response_header(r, "x-amz-mp-parts-count", "%u", table.n);
    if (wants_checksum(g->rq))
        integrity_part_checksum_header(&integrity, &part.checksum, r);
    if (part.size == 0) { /* no Content-Range can describe it */
        r->status = 200;
        s3_reply(g->rq, r);
        return NULL;
    }
    g->of_part =
        (struct range){RANGE_FROM, .first = part.offset, .last = part.offset + part.size - 1};
    return &g->of_part;
}

static const struct range *accept_record(struct download *d, const struct record *rec,
                                         struct response *r)
{
    static const struct range whole;
    struct get *g = container_of(d, struct get, download);
    struct s3_request *rq = g->rq;
    const struct preconditions conditions = preconditions_of_target(&rq->headers);
    const char *if_range = fields_get(&rq->headers, "If-Range");
    char etag[ETAG_SIZE];
    struct integrity integrity;

    if (!record_is_live(rec)) { /* only then may the bucket be absent */
        bucket_reply_absent(rq);
        return NULL;
    }
    r->status = preconditions_read(&conditions, rec);
    if (r->status == 412) {
        s3_fail_errno(rq, -ECANCELED, NULL);
        return NULL;
    }
    (void)integrity_of_record(rec, &integrity);
    integrity_etag(&integrity, rec, etag);
    add_headers(g, rec, etag, r);
    if (r->status == 304) {
        r->body_len = rec->size; /* announced, not sent */
        s3_reply(rq, r);
        return NULL;
    }
    if (g->part > 0)
        return accept_part(g, rec, integrity, r);
    if (d->range.kind != RANGE_NONE &&
        (if_range == NULL || record_has_etag(rec, span_str(if_range))))
        return &d->range;
    if (wants_checksum(rq))
        integrity_checksum_header(&integrity, r);
    return &whole;
}

/* awscrt opens every download with a range, and learns here that an object is empty. */
static void reply_unsatisfiable(struct download *d, const struct record *rec, struct response *r)
{
    struct s3_request *rq = request_of(d);
    char size[sizeof("18446744073709551615")];
    struct err why;

    (void)snprintf(size, sizeof(size), "%" PRIu64, rec->size);
    err_set(&why, -ERANGE, "the object has %s bytes", size);
    s3_error_response(r, S3_INVALID_RANGE, why.msg);
    s3_error_detail(r, "RangeRequested", fields_span(&rq->headers, "Range"));
    s3_error_detail(r, "ActualObjectSize", span_str(size));
    s3_reply(rq, r);
}

static void reply_unread(struct download *d, int err, const struct err *why)
{
    s3_fail_errno(request_of(d), err, why);
}

static enum s3_code check(struct s3_request *rq, struct err *why)
{
    const char *part = fields_get(&rq->query, "partNumber");
    struct get *g = rq->state;

    if (part == NULL)
        return S3_OK;
    if (!text_number(span_str(part), PARTS_MAX, &g->part) || g->part == 0)
        return err_set(why, S3_INVALID_ARGUMENT, "partNumber must be from 1 to %u", PARTS_MAX);
    if (fields_get(&rq->headers, "Range") != NULL)
        return err_set(why, S3_INVALID_REQUEST, "partNumber and Range exclude each other");
    return S3_OK;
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
        .public_use = rq->public_use,
    };
    if (g->part > 1) /* like a suffix, it starts where only the record tells */
        g->download.range.kind = RANGE_SUFFIX;
    if (rq->is_visitor)
        download_visit(&g->download);
    else
        download_start(&g->download);
}

static void fini(void *state)
{
    download_fini(&((struct get *)state)->download);
}

const struct s3_operation op_get_object = {
    .method = "GET",
    .target = TARGET_OBJECT,
    .params = "response-* partNumber versionId",
    .role = ROLE_READ_ONLY,
    .tells_expiry = true,
    .state_size = sizeof(struct get),
    .check = check,
    .run = run,
    .fini = fini,
};

const struct s3_operation op_head_object = {
    .method = "HEAD",
    .target = TARGET_OBJECT,
    .params = "response-* partNumber versionId",
    .role = ROLE_READ_ONLY,
    .tells_expiry = true,
    .state_size = sizeof(struct get),
    .check = check,
    .run = run,
    .fini = fini,
};
