/* operations.c - the table of operations, and the headers that they understand. */
#include "node/s3/ops/operations.h"

#include <string.h>
#include <strings.h>

#include "common/base/text.h"

#define NOT_IMPLEMENTED_TEXT " is not implemented by kvfs"
/* The parameters that change what a GET or HEAD of an object means. */
#define OBJECT_SUBRESOURCES                                                                        \
    "acl annotation* attributes encryption legal-hold renameObject restore retention select "      \
    "select-type tagging torrent uploadId uploads"

/* The first that matches is chosen. */
static const struct s3_operation *const operations[] = {
    &op_list_parts,
    &op_get_object_tagging,
    &op_get_object_acl,
    &op_get_object_attributes,
    &op_get_object,
    &op_head_object,
    &op_upload_part_copy,
    &op_upload_part,
    &op_put_object_acl,
    &op_copy_object,
    &op_put_object,
    &op_abort_upload,
    &op_delete_object,
    &op_create_upload,
    &op_complete_upload,
    &op_get_bucket_location,
    &op_get_bucket_versioning,
    &op_get_bucket_acl,
    &op_get_bucket_cors,
    &op_get_bucket_lifecycle,
    &op_get_bucket_policy,
    &op_get_bucket_tagging,
    &op_get_bucket_encryption,
    &op_get_bucket_object_lock,
    &op_get_bucket_replication,
    &op_get_bucket_website,
    &op_list_uploads,
    &op_list_versions,
    &op_list_objects_v2,
    &op_list_objects,
    &op_head_bucket,
    &op_put_bucket_acl,
    &op_put_bucket_cors,
    &op_put_bucket_lifecycle,
    &op_put_bucket_policy,
    &op_create_bucket,
    &op_delete_bucket_cors,
    &op_delete_bucket_lifecycle,
    &op_delete_bucket,
    &op_delete_objects,
    &op_post_object,
    &op_list_buckets,
};

/* All x-amz-* headers but the checksums. Some may only ask for what holds anyway. */
static const struct {
    const char *names, *values;
} known_headers[] = {
    {"x-amz-date x-amz-content-sha256 x-amz-meta-* x-amz-decoded-content-length x-amz-trailer "
     "x-amz-sdk-checksum-algorithm x-amz-checksum-algorithm x-amz-checksum-type "
     "x-amz-checksum-mode x-amz-mp-object-size x-amz-copy-source x-amz-copy-source-if-* "
     "x-amz-copy-source-range x-amz-metadata-directive x-amz-tagging-directive "
     "x-amz-security-token x-amz-user-agent x-amz-api-version x-amz-te "
     "x-amz-object-attributes x-amz-max-parts x-amz-part-number-marker "
     "x-amz-optional-object-attributes x-amz-bypass-governance-retention",
     "*"},
    {"x-amz-acl", "private bucket-owner-full-control"},
    {"x-amz-storage-class", "STANDARD"},
    {"x-amz-object-ownership", "BucketOwnerEnforced"},
    {"x-amz-bucket-object-lock-enabled", "false"},
    {"x-amz-transition-default-minimum-object-size", "*"}, /* no rule has a transition */
    {"x-amz-expected-bucket-owner x-amz-source-expected-bucket-owner", "kvfs"},
};

static bool matches(const struct s3_operation *op, const struct s3_request *rq)
{
    return op->target == rq->name.target && strcmp(op->method, exchange_method(rq->x)) == 0 &&
           (op->param == NULL || fields_get(&rq->query, op->param) != NULL) &&
           (op->header == NULL || fields_get(&rq->headers, op->header) != NULL);
}

/*
 * Web pages add arbitrary parameters to downloads, and names with x- are for access logs. Any other
 * unknown parameter may select an operation that kvfs lacks, which must not run as a PUT or DELETE.
 */
static bool ignores_param(const struct s3_operation *op, const struct field *f)
{
    if (field_is_amz(f))
        return false;
    if (op == &op_get_object || op == &op_head_object)
        return !text_lists(OBJECT_SUBRESOURCES, ' ', f->name);
    return text_lists("x-*", ' ', f->name);
}

/* Without versions, each object is its version "null". */
static bool knows_param(const struct s3_operation *op, const struct field *f)
{
    if (strcasecmp(f->name, "versionId") == 0 && strcmp(f->value, "null") != 0)
        return false;
    return field_is_header(f) || ignores_param(op, f) ||
           text_lists(SIGNATURE_PARAMS, ' ', f->name) ||
           (op->param != NULL && strcasecmp(op->param, f->name) == 0) ||
           (op->params != NULL && text_lists(op->params, ' ', f->name));
}

static bool knows_header(const struct field *f)
{
    if (!field_is_amz(f))
        return strcasecmp(f->name, "Content-Range") != 0;
    for (size_t i = 0; i < sizeof(known_headers) / sizeof(known_headers[0]); i++)
        if (text_lists(known_headers[i].names, ' ', f->name))
            return text_lists(known_headers[i].values, ' ', f->value);
    return f->value[0] == '\0' || algorithm_find(span_str(f->name)) != ALGORITHM_NONE;
}

static const struct s3_operation *find_operation(const struct s3_request *rq)
{
    for (size_t i = 0; i < sizeof(operations) / sizeof(operations[0]); i++)
        if (matches(operations[i], rq))
            return operations[i];
    return NULL;
}

static bool has_any_param(const struct s3_request *rq, const char *names)
{
    for (size_t i = 0; i < fields_count(&rq->query); i++)
        if (text_lists(names, ' ', fields_at(&rq->query, i)->name))
            return true;
    return false;
}

static bool has_object_param(const struct s3_request *rq)
{
    return has_any_param(rq, OBJECT_SUBRESOURCES) || has_any_param(rq, op_get_object.params);
}

bool operation_is_plain_read(const struct s3_request *rq)
{
    const struct s3_operation *op = find_operation(rq);

    return (op == &op_get_object || op == &op_head_object) && !has_object_param(rq);
}

bool operation_is_plain_bucket_read(const struct s3_request *rq)
{
    const struct s3_operation *op = find_operation(rq);

    return (op == &op_list_objects || op == &op_head_bucket) && !has_object_param(rq) &&
           !has_any_param(rq, op_list_objects.params);
}

enum s3_code operation_choose(struct s3_request *rq, struct err *why)
{
    const struct s3_operation *op = find_operation(rq);

    if (op == NULL)
        return err_set(why, S3_NOT_IMPLEMENTED, "this %s request" NOT_IMPLEMENTED_TEXT,
                       exchange_method(rq->x));
    for (size_t i = 0; i < fields_count(&rq->query); i++)
        if (!knows_param(op, fields_at(&rq->query, i)))
            return err_set(why, S3_NOT_IMPLEMENTED, "%s with ?%.100s" NOT_IMPLEMENTED_TEXT,
                           op->method, fields_at(&rq->query, i)->name);
    for (size_t i = 0; i < fields_count(&rq->headers); i++)
        if (!knows_header(fields_at(&rq->headers, i)))
            return err_set(why, S3_NOT_IMPLEMENTED, "the header %.100s" NOT_IMPLEMENTED_TEXT,
                           fields_at(&rq->headers, i)->name);
    rq->op = op;
    return S3_OK;
}

enum s3_code operation_check_form(const struct fields *form, struct err *why)
{
    for (size_t i = 0; i < fields_count(form); i++) {
        struct field f = *fields_at(form, i);

        if (text_lists("x-amz-algorithm x-amz-credential x-amz-signature", ' ', f.name))
            continue;
        if (strcasecmp(f.name, "acl") == 0)
            f.name = "x-amz-acl";
        if (strcasecmp(f.name, "tagging") == 0)
            f.name = "x-amz-tagging";
        if (!knows_header(&f))
            return err_set(why, S3_NOT_IMPLEMENTED, "the field %.100s" NOT_IMPLEMENTED_TEXT,
                           fields_at(form, i)->name);
    }
    return S3_OK;
}
