/*
 * op_settings.c - the settings that clients ask for unprompted. Every bucket and object has the
 * same: no versions, no tags, and a private ACL.
 */
#include "node/s3/core/bucket.h"
#include "node/s3/core/calls.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/xml_write.h"

#define GRANT_TO_OWNER                                                                             \
    "<Grant><Grantee xmlns:xsi=\"http://www.w3.org/2001/XMLSchema-instance\" "                     \
    "xsi:type=\"CanonicalUser\">" XML_OWNER "</Grantee>"                                           \
    "<Permission>FULL_CONTROL</Permission></Grant>"

static void reply_document(struct s3_request *rq, const char *root, const char *contents)
{
    struct response r = {0};

    xml_begin(&r.text, root);
    buf_add_str(&r.text, contents);
    s3_reply_xml(rq, &r, root);
}

static void check_object(struct s3_request *rq)
{
    (record_is_live(&rq->read.rec.rec) ? rq->with_bucket : bucket_reply_absent)(rq);
}

static void require_target(struct s3_request *rq, s3_step *then)
{
    rq->with_bucket = then;
    if (rq->name.target == TARGET_OBJECT)
        s3_read(rq, rq->name.key, WANTS_RECORD, check_object);
    else
        then(rq);
}

/* --- versions and tags ------------------------------------------------------------------------ */

static void get_versioning(struct s3_request *rq)
{
    reply_document(rq, "VersioningConfiguration", "");
}

const struct s3_operation op_get_bucket_versioning = {
    .method = "GET",
    .target = TARGET_BUCKET,
    .param = "versioning",
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .run = get_versioning,
};

static void reply_tags(struct s3_request *rq)
{
    reply_document(rq, "Tagging", "<TagSet></TagSet>");
}

static void get_tags(struct s3_request *rq)
{
    require_target(rq, reply_tags);
}

const struct s3_operation op_get_object_tagging = {
    .method = "GET",
    .target = TARGET_OBJECT,
    .param = "tagging",
    .params = "versionId",
    .role = ROLE_READ_ONLY,
    .run = get_tags,
};

/* --- ACLs ------------------------------------------------------------------------------------- */

static void reply_acl(struct s3_request *rq)
{
    reply_document(rq, "AccessControlPolicy",
                   "<Owner>" XML_OWNER "</Owner><AccessControlList>" GRANT_TO_OWNER
                   "</AccessControlList>");
}

static void get_acl(struct s3_request *rq)
{
    require_target(rq, reply_acl);
}

static void reply_unchanged(struct s3_request *rq)
{
    s3_reply_status(rq, 200);
}

/* operation_choose() has refused any x-amz-acl that is not private. */
static void put_acl(struct s3_request *rq)
{
    if (rq->document.len > 0 || fields_get(&rq->headers, "x-amz-acl") == NULL)
        s3_fail(rq, S3_NOT_IMPLEMENTED, "the only ACL in kvfs is x-amz-acl: private");
    else
        require_target(rq, reply_unchanged);
}

const struct s3_operation op_get_bucket_acl = {
    .method = "GET",
    .target = TARGET_BUCKET,
    .param = "acl",
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .run = get_acl,
};

const struct s3_operation op_get_object_acl = {
    .method = "GET",
    .target = TARGET_OBJECT,
    .param = "acl",
    .params = "versionId",
    .role = ROLE_READ_ONLY,
    .run = get_acl,
};

const struct s3_operation op_put_bucket_acl = {
    .method = "PUT",
    .target = TARGET_BUCKET,
    .param = "acl",
    .role = ROLE_READ_WRITE,
    .needs = NEEDS_BUCKET,
    .body = BODY_XML,
    .run = put_acl,
};

const struct s3_operation op_put_object_acl = {
    .method = "PUT",
    .target = TARGET_OBJECT,
    .param = "acl",
    .params = "versionId",
    .role = ROLE_READ_WRITE,
    .body = BODY_XML,
    .run = put_acl,
};
