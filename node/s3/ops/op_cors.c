/* op_cors.c - PutBucketCors, GetBucketCors and DeleteBucketCors. */
#include <errno.h>

#include "node/s3/core/calls.h"
#include "node/s3/core/origin.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/cors.h"

/* --- changing --------------------------------------------------------------------------------- */

struct cors_change {
    struct buf rules; /* empty: they are deleted */
    struct buf attrs; /* of the marker */
};

/* The rules open the whole bucket to browsers, so a token for a part of it will not do. */
static enum s3_code check_change(struct s3_request *rq, struct err *why)
{
    return s3_allow(rq, ROLE_READ_WRITE, rq->name.dir, why);
}

static int edit_marker(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct s3_request *rq = ctx;
    struct cors_change *c = rq->state;
    int err = 0;

    (void)value;
    if (!record_is_live(cur))
        return -EALREADY;
    buf_set(&c->attrs, cur->attrs);
    if (c->rules.len > 0)
        err = xattr_set(&c->attrs, CORS_ATTR, buf_span(&c->rules));
    else
        xattr_remove(&c->attrs, CORS_ATTR);
    next->rec.attrs = buf_span(&c->attrs);
    next->same_value = true;
    return err == -ENOSPC ? -E2BIG : c->attrs.err;
}

static void reply_changed(struct s3_request *rq)
{
    if (rq->written.err == -EALREADY)
        s3_fail(rq, S3_NO_SUCH_BUCKET, "the bucket has just been deleted");
    else
        s3_reply_status(rq, rq->op == &op_put_bucket_cors ? 200 : 204);
}

static void write_marker(struct s3_request *rq)
{
    s3_write(rq, rq->name.dir, edit_marker, reply_changed);
}

static void put_rules(struct s3_request *rq)
{
    struct cors_change *c = rq->state;
    struct err why;
    enum s3_code code = cors_normalize(buf_span(&rq->document), &c->rules, &why);

    if (code == S3_OK)
        write_marker(rq);
    else
        s3_fail(rq, code, "%s", why.msg);
}

static void fini(void *state)
{
    struct cors_change *c = state;

    buf_fini(&c->rules);
    buf_fini(&c->attrs);
}

const struct s3_operation op_put_bucket_cors = {
    .method = "PUT",
    .target = TARGET_BUCKET,
    .param = "cors",
    .role = ROLE_READ_WRITE,
    .needs = NEEDS_BUCKET,
    .body = BODY_XML,
    .state_size = sizeof(struct cors_change),
    .check = check_change,
    .run = put_rules,
    .fini = fini,
};

const struct s3_operation op_delete_bucket_cors = {
    .method = "DELETE",
    .target = TARGET_BUCKET,
    .param = "cors",
    .role = ROLE_READ_WRITE,
    .needs = NEEDS_BUCKET,
    .state_size = sizeof(struct cors_change),
    .check = check_change,
    .run = write_marker,
    .fini = fini,
};

/* --- reading ---------------------------------------------------------------------------------- */

/* A mount may have set the attribute to anything. */
static void reply_rules(struct s3_request *rq)
{
    struct response r = {.status = 200};
    struct span rules;

    if (xattr_find(rq->read.rec.rec.attrs, CORS_ATTR, &rules) &&
        cors_normalize(rules, &r.text, NULL) == S3_OK) {
        response_header(&r, "Content-Type", "application/xml");
        s3_reply(rq, &r);
    } else {
        response_fini(&r);
        s3_fail(rq, S3_NO_SUCH_CORS_CONFIGURATION, "the bucket has no CORS rules");
    }
}

static void read_marker(struct s3_request *rq)
{
    s3_read(rq, rq->name.dir, WANTS_RECORD, reply_rules);
}

const struct s3_operation op_get_bucket_cors = {
    .method = "GET",
    .target = TARGET_BUCKET,
    .param = "cors",
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .run = read_marker,
};
