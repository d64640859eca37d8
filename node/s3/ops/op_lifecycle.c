/* op_lifecycle.c - Put, Get and DeleteBucketLifecycle: the bucket's share of the expiry rules. */
#include "common/client/trash/scan.h"
#include "node/s3/core/calls.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/lifecycle.h"
#include "node/s3/protocol/xml_write.h"

/* The rules name and delete keys in all of the bucket, so a token for a part of it will not do. */
static enum s3_code check_whole_bucket(struct s3_request *rq, struct err *why)
{
    return s3_allow(rq, rq->op->role, rq->name.dir, why);
}

/* --- changing --- */

struct replacement {
    struct buf list;
    struct trash_scan *scan;
};

static void reply_changed(struct s3_request *rq)
{
    s3_reply_status(rq, rq->op == &op_put_bucket_lifecycle ? 200 : 204);
}

static void write_rules(struct s3_request *rq)
{
    s3_replace_rules(rq, buf_span(&((struct replacement *)rq->state)->list), reply_changed);
}

/* As cluster_check_trash(): a bucket's owner must not end the way back from an upgrade. */
static struct op *check_trash(struct client *c, void *ctx, op_done_fn *done, void *arg)
{
    struct replacement *r = ((struct s3_request *)ctx)->state;

    r->scan = trash_scan_new(&(struct trash_query){.extent = TRASH_OF_NAME});
    return r->scan != nullptr ? client_scan_trash(c, r->scan, done, arg) : nullptr;
}

static void put_rules(struct s3_request *rq)
{
    const struct lifecycle_bucket bucket = {rq->name.dir, rq->s3->opts.upload_ttl_s};
    struct replacement *r = rq->state;
    struct err why;
    enum s3_code code = lifecycle_parse(buf_span(&rq->document), &bucket, &r->list, &why);

    if (code == S3_OK)
        s3_run(rq, check_trash, write_rules);
    else
        s3_fail(rq, code, "%s", why.msg);
}

static void fini(void *state)
{
    struct replacement *r = state;

    buf_fini(&r->list);
    trash_scan_free(r->scan);
}

const struct s3_operation op_put_bucket_lifecycle = {
    .method = "PUT",
    .target = TARGET_BUCKET,
    .param = "lifecycle",
    .role = ROLE_READ_WRITE,
    .needs = NEEDS_BUCKET,
    .body = BODY_XML,
    .state_size = sizeof(struct replacement),
    .check = check_whole_bucket,
    .run = put_rules,
    .fini = fini,
};

const struct s3_operation op_delete_bucket_lifecycle = {
    .method = "DELETE",
    .target = TARGET_BUCKET,
    .param = "lifecycle",
    .role = ROLE_READ_WRITE,
    .needs = NEEDS_BUCKET,
    .state_size = sizeof(struct replacement),
    .check = check_whole_bucket,
    .run = write_rules,
    .fini = fini,
};

/* --- reading --- */

static void reply_rules(struct s3_request *rq)
{
    struct response r = {};
    struct expiry_rules rules;

    if (expiry_rules_decode(value_span(rq->read.value), &rules) < 0) {
        s3_fail(rq, S3_INTERNAL_ERROR, EXPIRY_RULES_DAMAGED);
        return;
    }
    xml_begin(&r.text, LIFECYCLE_ROOT);
    if (lifecycle_write(&r.text, rules.list, rq->name.dir) > 0) {
        s3_reply_xml(rq, &r, LIFECYCLE_ROOT);
    } else {
        response_fini(&r);
        s3_fail(rq, S3_NO_SUCH_LIFECYCLE_CONFIGURATION, "the bucket has no lifecycle rules");
    }
}

static void read_rules(struct s3_request *rq)
{
    const struct read_args args = expiry_read_args();

    s3_read_by(rq, &args, reply_rules);
}

const struct s3_operation op_get_bucket_lifecycle = {
    .method = "GET",
    .target = TARGET_BUCKET,
    .param = "lifecycle",
    .params = "withUpdatedAt", /* mc asks for a header of MinIO's, and does without it */
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .check = check_whole_bucket,
    .run = read_rules,
};
