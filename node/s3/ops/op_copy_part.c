/* op_copy_part.c - UploadPartCopy: reads the range for its digests, but shares its blocks. */
#include <inttypes.h>

#include "common/client/names/ceilings.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/attrs/rights.h"
#include "node/http/conditions.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/multipart.h"
#include "node/s3/core/source.h"
#include "node/s3/core/store.h"
#include "node/s3/ops/operations.h"

struct part_copy {
    struct source source;
    struct range range;
    struct extent extent;
};

static enum s3_code check(struct s3_request *rq, struct err *why)
{
    const char *range = fields_get(&rq->headers, "x-amz-copy-source-range");
    struct part_copy *c = rq->state;
    enum s3_code code = source_take(&c->source, rq, why);

    if (code != S3_OK)
        return code;
    c->range = range_parse(range);
    if (range != NULL && (c->range.kind != RANGE_FROM || c->range.last == UINT64_MAX))
        return err_set(why, S3_INVALID_ARGUMENT,
                       "x-amz-copy-source-range must be bytes=FIRST-LAST");
    return multipart_take_part(rq, why);
}

static void reply(struct s3_request *rq)
{
    store_reply_copied(rq, "CopyPartResult");
}

static void write_part(struct s3_request *rq)
{
    const struct extent *e = &((struct part_copy *)rq->state)->extent;
    struct span key = multipart_part_key(rq);

    if (key.len == 0)
        return;
    rq->object.patch = (struct patch){.size = e->length, .extents = e, .n_extents = e->length > 0};
    s3_write(rq, key, store_edit, reply);
}

static void hash_range(struct s3_request *rq)
{
    struct part_copy *c = rq->state;

    source_hash(&c->source, rq, c->extent.source_offset, c->extent.length,
                rq->multipart.integrity.checksum.algorithm, write_part);
}

/* The source may be gone when the upload is completed, so the part keeps its rights. */
static struct op *describe_source(struct client *client, void *ctx, op_done_fn *done, void *arg)
{
    struct s3_request *rq = ctx;
    const struct part_copy *c = rq->state;
    const struct ceilings_args args = {c->source.name.key, rq->name.key,
                                       .ceilings = &rq->object.source};

    buf_u64(args.ceilings, span_eq(args.from, args.to) ? record_value_id(&rq->read.rec.rec) : 0);
    buf_u64(args.ceilings, c->extent.source_offset);
    ceilings_add_source(args.ceilings, &rq->read.rec.rec, key_is_marker(args.to));
    return ceilings_read_dirs(client, &args, done, arg);
}

static void take_range(struct s3_request *rq)
{
    const struct record *rec = &rq->read.rec.rec;
    struct part_copy *c = rq->state;
    struct extent *e = &c->extent;
    int err = source_check(&c->source, rec);

    if (err == 0) /* no range is empty */
        err = store_check_size(rq, rec->size);
    if (err < 0) {
        s3_fail_errno(rq, err, NULL);
    } else if (c->range.kind != RANGE_NONE && c->range.last >= rec->size) {
        s3_fail(rq, S3_INVALID_RANGE, "the source has %" PRIu64 " bytes", rec->size);
    } else {
        e->source = rq->read.pinned;
        (void)range_resolve(&c->range, rec->size, &e->source_offset, &e->length);
        s3_run(rq, describe_source, hash_range);
    }
}

static void read_source(struct s3_request *rq)
{
    source_read(&((struct part_copy *)rq->state)->source, rq, WANTS_SNAPSHOT, take_range);
}

static void run(struct s3_request *rq)
{
    source_resolve(&((struct part_copy *)rq->state)->source, rq, read_source);
}

static void fini(void *state)
{
    source_fini(&((struct part_copy *)state)->source);
}

const struct s3_operation op_upload_part_copy = {
    .method = "PUT",
    .target = TARGET_OBJECT,
    .param = "uploadId",
    .header = "x-amz-copy-source",
    .params = "partNumber",
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_ALLOWED,
    .needs = NEEDS_UPLOAD,
    .state_size = sizeof(struct part_copy),
    .check = check,
    .run = run,
    .fini = fini,
};
