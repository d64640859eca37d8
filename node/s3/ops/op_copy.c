/*
 * op_copy.c - CopyObject: shares the source's blocks and takes over its integrity attribute. Only a
 * request for a checksum that the source lacks has to read it.
 */
#include <errno.h>

#include "common/base/text.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/source.h"
#include "node/s3/core/store.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/metadata.h"
#include "node/s3/protocol/parts.h"

struct copy {
    struct source source;
    bool keeps_metadata;
    enum algorithm checksum; /* as requested */
    struct key_copy_args args;
};

static enum s3_code check(struct s3_request *rq, struct err *why)
{
    struct span directive = fields_span(&rq->headers, "x-amz-metadata-directive");
    struct copy *c = rq->state;
    enum s3_code code = source_take(&c->source, rq, why);

    if (code == S3_OK)
        code = content_algorithm(&rq->headers, "x-amz-checksum-algorithm", &c->checksum, why);
    if (code != S3_OK)
        return code;
    c->keeps_metadata = !text_is(directive, "REPLACE");
    if (c->keeps_metadata && directive.len > 0 && !text_is(directive, "COPY"))
        return err_set(why, S3_INVALID_ARGUMENT, "x-amz-metadata-directive is COPY or REPLACE");
    return store_take_headers(rq, why);
}

static int edit(void *ctx, const struct record *source, const struct record *target,
                struct draft *next)
{
    struct s3_request *rq = ctx;
    const struct copy *c = rq->state;
    struct s3_object *o = &rq->object;
    int err = source_check(&c->source, source);

    if (err == 0 && source != target)
        err = store_check_size(rq, source->size);
    if (err < 0)
        return err;
    if (c->checksum == ALGORITHM_NONE)
        (void)integrity_of_record(source, &o->integrity);
    else if (!record_same_value(source, &rq->read.rec.rec))
        return -EAGAIN; /* it has changed since it was hashed */
    o->integrity.upload = 0;
    buf_set(&o->parts, part_table_of(source, &o->integrity).encoded);
    if (c->keeps_metadata) {
        buf_clear(&o->metadata);
        metadata_of_record(source, &o->metadata);
    }
    if (source->size > cluster_value_size_max(rq->service->cluster))
        return -EFBIG;
    next->same_value = source == target;
    o->patch.size = source->size;
    err = store_draft(rq, target, next);
    if (err == 0)
        s3_expect_delay(rq, source->size);
    return err;
}

static void reply(struct s3_request *rq)
{
    store_reply_copied(rq, "CopyObjectResult");
}

static void copy(struct s3_request *rq)
{
    struct copy *c = rq->state;

    c->args = (struct key_copy_args){.from = c->source.name.key,
                                     .to = rq->name.key,
                                     .length = READ_ALL,
                                     .edit = edit,
                                     .ctx = rq,
                                     .scope = &rq->scope,
                                     .source_scope = &c->source.scope};
    s3_copy(rq, &c->args, reply);
}

static void hash_if_needed(struct s3_request *rq)
{
    const struct record *rec = &rq->read.rec.rec;
    struct integrity *integrity = &rq->object.integrity;
    struct copy *c = rq->state;
    int err = source_check(&c->source, rec);

    (void)integrity_of_record(rec, integrity);
    if (err < 0)
        s3_fail_errno(rq, err, NULL);
    else if (integrity->checksum.algorithm == c->checksum && !integrity->composite)
        copy(rq);
    else
        source_hash(&c->source, rq, 0, rec->size, c->checksum, copy);
}

/* Once the hashing has begun, the response may have too. */
static void check_target(struct s3_request *rq)
{
    const struct copy *c = rq->state;
    int err = preconditions_write(&rq->object.conditions, &rq->read.rec.rec);

    if (err < 0)
        s3_fail_errno(rq, err, NULL);
    else
        source_read(&c->source, rq, WANTS_SNAPSHOT, hash_if_needed);
}

static void with_source(struct s3_request *rq)
{
    const struct copy *c = rq->state;

    if (c->keeps_metadata && c->checksum == ALGORITHM_NONE &&
        span_eq(c->source.name.key, rq->name.key))
        s3_fail(rq, S3_INVALID_REQUEST, "a copy of an object to itself must change its metadata");
    else if (c->checksum == ALGORITHM_NONE)
        copy(rq);
    else
        s3_read(rq, rq->name.key, WANTS_RECORD, check_target);
}

static void run(struct s3_request *rq)
{
    source_resolve(&((struct copy *)rq->state)->source, rq, with_source);
}

static void fini(void *state)
{
    source_fini(&((struct copy *)state)->source);
}

const struct s3_operation op_copy_object = {
    .method = "PUT",
    .target = TARGET_OBJECT,
    .header = "x-amz-copy-source",
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_STORES,
    .needs = NEEDS_BUCKET,
    .tells_expiry = true,
    .state_size = sizeof(struct copy),
    .check = check,
    .run = run,
    .fini = fini,
};
