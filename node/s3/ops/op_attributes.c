/* op_attributes.c - GetObjectAttributes. */
#include <errno.h>

#include "common/base/minmax.h"
#include "common/base/text.h"
#include "node/http/conditions.h"
#include "node/s3/core/bucket.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/walk.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/parts.h"
#include "node/s3/protocol/xml_write.h"

#define ROOT "GetObjectAttributesResponse"

enum attribute { ETAG, CHECKSUM, OBJECT_PARTS, STORAGE_CLASS, OBJECT_SIZE, N_ATTRIBUTES };
static const char *const names[N_ATTRIBUTES] = {"ETag", "Checksum", "ObjectParts", "StorageClass",
                                                "ObjectSize"};

struct question {
    bool wants[N_ATTRIBUTES];
    uint64_t after, limit; /* of the parts */
};

/* False: a name is unknown. */
static bool take_names(struct question *q, struct span list)
{
    do {
        struct span name = text_trim(text_until(&list, ','));
        enum attribute a = 0;

        while (a < N_ATTRIBUTES && !text_is(name, names[a]))
            a++;
        if (a == N_ATTRIBUTES)
            return false;
        q->wants[a] = true;
    } while (list.len > 0);
    return true;
}

static bool take_number(const struct fields *headers, const char *name, uint64_t *out)
{
    const char *text = fields_get(headers, name);

    return text == NULL || text_number(span_str(text), INT32_MAX, out);
}

static enum s3_code check(struct s3_request *rq, struct err *why)
{
    struct question *q = rq->state;
    struct buf list = {0};
    bool are_known;

    fields_join(&rq->headers, "x-amz-object-attributes", &list);
    are_known = list.err == 0 && take_names(q, buf_span(&list));
    buf_fini(&list);
    if (!are_known)
        return err_set(why, S3_INVALID_ARGUMENT,
                       "x-amz-object-attributes must list some of ETag, Checksum, ObjectParts, "
                       "StorageClass and ObjectSize");
    q->limit = WALK_PAGE_MAX;
    if (!take_number(&rq->headers, "x-amz-max-parts", &q->limit) ||
        !take_number(&rq->headers, "x-amz-part-number-marker", &q->after))
        return err_set(why, S3_INVALID_ARGUMENT,
                       "x-amz-max-parts and x-amz-part-number-marker must be numbers");
    q->limit = min_u64(q->limit, WALK_PAGE_MAX);
    return S3_OK;
}

static void add_checksum(struct buf *out, const struct integrity *integrity)
{
    xml_open(out, names[CHECKSUM]);
    /* This checksum has no "-PARTS" suffix. */
    integrity_checksum_xml(&(struct integrity){.checksum = integrity->checksum}, out);
    xml_text(out, "ChecksumType", span_str(integrity_checksum_type(integrity)));
    xml_close(out, names[CHECKSUM]);
}

static void add_parts(struct buf *out, const struct question *q, const struct part_table *table)
{
    uint64_t last = min_u64(q->after + q->limit, table->n);

    xml_open(out, names[OBJECT_PARTS]);
    xml_number(out, "PartsCount", table->n);
    xml_number(out, "PartNumberMarker", q->after);
    xml_number(out, "NextPartNumberMarker", last);
    xml_number(out, "MaxParts", q->limit);
    xml_bool(out, "IsTruncated", last < table->n);
    for (uint64_t number = q->after + 1; number <= last; number++) {
        struct part part = part_table_at(table, (unsigned)number);

        xml_open(out, "Part");
        xml_number(out, "PartNumber", number);
        xml_number(out, "Size", part.size);
        integrity_checksum_xml(&(struct integrity){.checksum = part.checksum}, out);
        xml_close(out, "Part");
    }
    xml_close(out, names[OBJECT_PARTS]);
}

static void add_attributes(struct buf *out, const struct question *q, const struct record *rec)
{
    struct part_table table;
    char etag[ETAG_SIZE];
    struct integrity integrity;

    (void)integrity_of_record(rec, &integrity);
    integrity_etag(&integrity, rec, etag);
    table = part_table_of(rec, &integrity);
    if (q->wants[ETAG])
        xml_text(out, names[ETAG], text_unquote(span_str(etag)));
    if (q->wants[CHECKSUM] && integrity.checksum.algorithm != ALGORITHM_NONE)
        add_checksum(out, &integrity);
    if (q->wants[OBJECT_PARTS] && table.encoded.len > 0)
        add_parts(out, q, &table);
    if (q->wants[STORAGE_CLASS])
        xml_text(out, names[STORAGE_CLASS], span_str("STANDARD"));
    if (q->wants[OBJECT_SIZE])
        xml_number(out, names[OBJECT_SIZE], rec->size);
}

static void reply(struct s3_request *rq)
{
    const struct preconditions conditions = preconditions_of_target(&rq->headers);
    const struct record *rec = &rq->read.rec.rec;
    struct response r = {0};
    char date[HTTP_DATE_LEN];

    if (!record_is_live(rec)) {
        bucket_reply_absent(rq);
    } else if ((r.status = preconditions_read(&conditions, rec)) == 412) {
        s3_fail_errno(rq, -ECANCELED, NULL);
    } else if (r.status == 304) {
        s3_reply(rq, &r);
    } else {
        http_date(rec->mtime_ns, date);
        response_header_span(&r, "Last-Modified", span_str(date));
        xml_begin(&r.text, ROOT);
        add_attributes(&r.text, rq->state, rec);
        s3_reply_xml(rq, &r, ROOT);
    }
}

static void run(struct s3_request *rq)
{
    s3_read(rq, rq->name.key, WANTS_RECORD, reply);
}

const struct s3_operation op_get_object_attributes = {
    .method = "GET",
    .target = TARGET_OBJECT,
    .param = "attributes",
    .params = "versionId",
    .role = ROLE_READ_ONLY,
    .state_size = sizeof(struct question),
    .check = check,
    .run = run,
};
