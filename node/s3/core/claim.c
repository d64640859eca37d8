/* claim.c - the writes of an upload's record and of its object that decide the race. */
#include "node/s3/core/claim.h"

#include <errno.h>

#include "node/s3/core/calls.h"
#include "node/s3/core/multipart.h"

#define CLAIMED_ATTR "kvfs.claimed"

bool claim_is_completed(const struct s3_request *rq, const struct record *object,
                        struct integrity *out)
{
    struct integrity integrity;

    if (!integrity_of_record(object, &integrity) || integrity.upload != rq->multipart.id)
        return false;
    *out = integrity;
    return true;
}

static int edit_claim(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct buf *attrs = &((struct s3_request *)ctx)->object.attrs;

    (void)value;
    if (!record_is_live(cur) || xattr_find(cur->attrs, CLAIMED_ATTR, NULL))
        return -EALREADY;
    buf_clear(attrs);
    attr_add(attrs, ATTR_XATTR, span_str(CLAIMED_ATTR), (struct span){0});
    buf_add_span(attrs, cur->attrs);
    next->rec.attrs = buf_span(attrs);
    next->same_value = true;
    return attrs->err;
}

void claim_upload(struct s3_request *rq, s3_step *then)
{
    struct span key = multipart_upload_key(rq);

    if (key.len > 0)
        s3_write(rq, key, edit_claim, then);
}

/* --- aborting, last step first ---------------------------------------------------------------- */

static void check_object(struct s3_request *rq)
{
    if (claim_is_completed(rq, &rq->written.rec.rec, &rq->object.integrity))
        multipart_delete_parts(rq, multipart_reply_unknown);
    else
        multipart_delete_parts(rq, rq->multipart.then);
}

static int edit_rewrite(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct s3_request *rq = ctx;

    (void)value;
    if (claim_is_completed(rq, cur, &rq->object.integrity))
        return -EALREADY;
    next->same_value = record_is_live(cur);
    if (!next->same_value)
        (void)s3_draft_deletion(rq, cur, next);
    return 0;
}

static void rewrite_if_claimed(struct s3_request *rq)
{
    if (rq->multipart.may_be_claimed)
        s3_write(rq, rq->name.key, edit_rewrite, check_object);
    else
        multipart_delete_parts(rq, rq->multipart.then);
}

/* A record that has just gone may have been deleted by its completion. */
static int edit_abort(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct s3_request *rq = ctx;

    (void)value;
    rq->multipart.may_be_claimed |=
        !record_is_live(cur) || xattr_find(cur->attrs, CLAIMED_ATTR, NULL);
    return s3_draft_deletion(rq, cur, next);
}

void claim_abort(struct s3_request *rq, s3_step *then)
{
    struct span key = multipart_upload_key(rq);

    rq->multipart.then = then;
    if (key.len > 0)
        s3_write(rq, key, edit_abort, rewrite_if_claimed);
}
