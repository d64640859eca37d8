/* operations.h - the operations, and the choice of one for a request. */
#ifndef KVFS_NODE_S3_OPS_OPERATIONS_H
#define KVFS_NODE_S3_OPS_OPERATIONS_H

#include "node/s3/core/operation.h"

/* Sets rq->op. Whatever the operation would not honour is S3_NOT_IMPLEMENTED. */
enum s3_code operation_choose(struct s3_request *rq, struct err *why);
/* True for GetObject and HeadObject without a subresource, part, version or response-*. */
bool operation_is_plain_read(const struct s3_request *rq);
/* True for a GET or HEAD of a bucket without a parameter of a listing, or any of those above. */
bool operation_is_plain_bucket_read(const struct s3_request *rq);
/* The same check of the fields of a form. */
enum s3_code operation_check_form(const struct fields *form, struct err *why);

extern const struct s3_operation op_list_buckets, op_create_bucket, op_head_bucket,
    op_get_bucket_location, op_delete_bucket, op_list_objects, op_list_objects_v2, op_get_object,
    op_head_object, op_get_object_tagging, op_put_object, op_copy_object, op_delete_object,
    op_delete_objects, op_create_upload, op_upload_part, op_upload_part_copy, op_complete_upload,
    op_abort_upload, op_list_parts, op_list_uploads, op_list_versions, op_get_object_attributes,
    op_post_object, op_get_bucket_cors, op_put_bucket_cors, op_delete_bucket_cors,
    op_get_bucket_versioning, op_get_bucket_acl, op_put_bucket_acl, op_get_object_acl,
    op_put_object_acl, op_get_bucket_lifecycle, op_put_bucket_lifecycle, op_delete_bucket_lifecycle,
    op_get_bucket_policy, op_put_bucket_policy, op_get_bucket_tagging, op_get_bucket_encryption,
    op_get_bucket_object_lock, op_get_bucket_replication, op_get_bucket_website;

#endif
