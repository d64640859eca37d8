/* op_put.c - PutObject and UploadPart. */
#include "node/s3/core/bucket.h"
#include "node/s3/core/calls.h"
#include "node/s3/core/multipart.h"
#include "node/s3/core/store.h"
#include "node/s3/ops/operations.h"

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
    .needs = NEEDS_BUCKET,
    .body = BODY_DATA,
    .check = store_take_headers,
    .run = put_object,
};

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
    .needs = NEEDS_UPLOAD,
    .body = BODY_DATA,
    .check = multipart_take_part,
    .run = put_part,
};
