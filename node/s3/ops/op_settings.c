/*
 * op_settings.c - the settings that clients ask for unprompted. Every bucket and object has the
 * same: no versions, no tags, no policy, and a private ACL.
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

/* --- settings that no bucket has --- */

/* Clients such as Terraform take any other code than the setting's own for a failure. */
#define ABSENT_SETTING(name, parameter, code, text)                                                \
    static void get_##name(struct s3_request *rq)                                                  \
    {                                                                                              \
        s3_fail(rq, code, "the bucket has no " text);                                              \
    }                                                                                              \
    const struct s3_operation op_get_bucket_##name = {.method = "GET",                             \
                                                      .target = TARGET_BUCKET,                     \
                                                      .param = (parameter),                        \
                                                      .role = ROLE_READ_ONLY,                      \
                                                      .needs = NEEDS_BUCKET,                       \
                                                      .run = get_##name}

ABSENT_SETTING(policy, "policy", S3_NO_SUCH_BUCKET_POLICY, "policy");
ABSENT_SETTING(tagging, "tagging", S3_NO_SUCH_TAG_SET, "tags");
ABSENT_SETTING(encryption, "encryption", S3_NO_ENCRYPTION_CONFIGURATION, "encryption");
ABSENT_SETTING(object_lock, "object-lock", S3_NO_OBJECT_LOCK_CONFIGURATION, "object lock");
ABSENT_SETTING(replication, "replication", S3_NO_REPLICATION_CONFIGURATION, "replication rules");
ABSENT_SETTING(website, "website", S3_NO_SUCH_WEBSITE_CONFIGURATION, "website");

/* A policy would let any writer of a bucket expose it. */
static enum s3_code refuse_policy(struct s3_request *rq, struct err *why)
{
    (void)rq;
    return err_set(why, S3_NOT_IMPLEMENTED,
                   "bucket policies are not implemented by kvfs. To publish a bucket, start kvnode "
                   "with --public; to grant access, use kvctl token create --s3");
}

const struct s3_operation op_put_bucket_policy = {
    .method = "PUT",
    .target = TARGET_BUCKET,
    .param = "policy",
    .role = ROLE_READ_WRITE,
    .check = refuse_policy,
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
