/* operations.h - what the handler knows of an operation, and the choice of one for a request. */
#ifndef KVFS_NODE_S3_OPERATIONS_H
#define KVFS_NODE_S3_OPERATIONS_H

#include "node/s3/request.h"

/* What must exist before the body is read. */
enum s3_needs { NEEDS_NOTHING, NEEDS_BUCKET, NEEDS_UPLOAD };

enum s3_body {
    BODY_NONE,
    BODY_XML,
    BODY_XML_OF_PARTS, /* x-amz-checksum-* is that of the whole object */
    BODY_DATA,
};

struct s3_operation {
    /* A request is this operation if it has this method and target, and these two if set: */
    const char *method;
    enum s3_target target;
    const char *param, *header;

    const char *params; /* the others that it understands, separated by spaces; may be NULL */
    enum role role;     /* that the token needs for an object; for a bucket, in some part of it */
    enum s3_needs needs;
    enum s3_body body;
    size_t state_size;
    /* Looks at the header, on the server's thread. May be NULL, as may fini. */
    enum s3_code (*check)(struct s3_request *rq, struct err *why);
    s3_step *run; /* once the body has arrived and is intact */
    void (*fini)(void *state);
};

/* Sets rq->op. Whatever the operation would not honour is S3_NOT_IMPLEMENTED. */
enum s3_code operation_choose(struct s3_request *rq, struct err *why);

extern const struct s3_operation op_list_buckets, op_create_bucket, op_head_bucket,
    op_get_bucket_location, op_delete_bucket, op_list_objects, op_list_objects_v2, op_get_object,
    op_head_object, op_get_object_tagging, op_put_object, op_copy_object, op_delete_object,
    op_delete_objects, op_create_upload, op_upload_part, op_upload_part_copy, op_complete_upload,
    op_abort_upload, op_list_parts, op_list_uploads;

#endif
