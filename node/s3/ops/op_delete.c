/* op_delete.c - DeleteObject and DeleteObjects. An absent key counts as deleted. */
#include <errno.h>

#include "node/s3/core/append_only.h"
#include "node/s3/core/each.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/documents.h"
#include "node/s3/protocol/xml_write.h"

/* --- DeleteObject ----------------------------------------------------------------------------- */

static int edit_one(void *ctx, const struct record *cur, struct value value, struct draft *next)
{
    struct s3_request *rq = ctx;
    const struct preconditions conditions = preconditions_of_target(&rq->headers);
    int err = s3_draft_deletion(rq, cur, next);

    (void)value;
    return err < 0 ? err : preconditions_write(&conditions, cur);
}

static void reply_one(struct s3_request *rq)
{
    s3_reply_status(rq, 204);
}

static void delete_one(struct s3_request *rq)
{
    int err = append_only_check_deletion(rq, rq->name.key);

    if (err < 0)
        s3_fail_errno(rq, err, NULL);
    else
        s3_write(rq, rq->name.key, edit_one, reply_one);
}

const struct s3_operation op_delete_object = {
    .method = "DELETE",
    .target = TARGET_OBJECT,
    .params = "versionId",
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_ALLOWED,
    .needs = NEEDS_BUCKET,
    .run = delete_one,
};

/* --- DeleteObjects ---------------------------------------------------------------------------- */

struct deletion {
    struct key_list list;
    int errs[DELETE_KEYS_MAX];
};

static void key_if_allowed(struct s3_request *rq, size_t i, struct buf *out)
{
    struct deletion *d = rq->state;

    buf_add_span(out, rq->name.dir);
    buf_add_span(out, key_list_key(&d->list, i));
    if (out->len > KEY_LEN_MAX)
        d->errs[i] = -ENAMETOOLONG;
    else if (s3_allow(rq, ROLE_READ_WRITE, buf_span(out), NULL) != S3_OK)
        d->errs[i] = -EACCES;
    else
        d->errs[i] = append_only_check_deletion(rq, buf_span(out));
    if (d->errs[i] < 0)
        out->len = 0;
}

static int may_delete(struct s3_request *rq, size_t i, const struct record *live)
{
    struct span wanted = key_list_etag(&((struct deletion *)rq->state)->list, i);

    return wanted.len == 0 || record_has_etag(live, wanted) ? 0 : -ECANCELED;
}

/* Without a quorum each key would take its timeout, so the whole request fails, to be repeated. */
static int on_deleted(struct s3_request *rq, size_t i, int err)
{
    ((struct deletion *)rq->state)->errs[i] = err;
    return err == -EHOSTDOWN ? err : 0;
}

static void add_error(struct buf *out, struct span key, int err)
{
    struct err why = {0};
    enum s3_code code = s3_code_of_errno(err, &why);

    xml_open(out, "Error");
    xml_text(out, "Key", key);
    xml_text(out, "Code", span_str(s3_code_name(code)));
    xml_text(out, "Message", span_str(why.msg));
    xml_close(out, "Error");
}

static void reply_many(struct s3_request *rq)
{
    const struct deletion *d = rq->state;
    struct response r = {0};

    xml_begin(&r.text, "DeleteResult");
    for (size_t i = 0; i < d->list.n; i++) {
        if (d->errs[i] < 0) {
            add_error(&r.text, key_list_key(&d->list, i), d->errs[i]);
        } else if (!d->list.quiet) {
            xml_open(&r.text, "Deleted");
            xml_text(&r.text, "Key", key_list_key(&d->list, i));
            xml_close(&r.text, "Deleted");
        }
    }
    s3_reply_xml(rq, &r, "DeleteResult");
}

static void write_many(struct s3_request *rq)
{
    static const struct each_ops ops = {
        .key = key_if_allowed, .may_delete = may_delete, .on_deleted = on_deleted};

    s3_each(rq, &ops, ((struct deletion *)rq->state)->list.n, reply_many);
}

static void await_moves_of_many(struct s3_request *rq)
{
    const struct deletion *d = rq->state;
    struct buf key = {0};
    int err = 0;

    rq->moves.check = MOVE_CHECK_OF_KEYS;
    for (size_t i = 0; err == 0 && i < d->list.n; i++) {
        buf_clear(&key);
        key_if_allowed(rq, i, &key);
        move_check_path(&rq->moves.check, buf_span(&key));
        err = key.err;
    }
    buf_fini(&key);
    if (err < 0)
        s3_fail_errno(rq, err, NULL);
    else
        s3_await_moves(rq, write_many);
}

static void delete_many(struct s3_request *rq)
{
    struct deletion *d = rq->state;
    struct err why;
    enum s3_code code = key_list_parse(buf_span(&rq->document), &d->list, &why);

    if (code != S3_OK)
        s3_fail(rq, code, "%s", why.msg);
    else
        await_moves_of_many(rq);
}

static void fini(void *state)
{
    key_list_fini(&((struct deletion *)state)->list);
}

const struct s3_operation op_delete_objects = {
    .method = "POST",
    .target = TARGET_BUCKET,
    .param = "delete",
    .role = ROLE_READ_WRITE,
    .appending = APPENDING_ALLOWED,
    .needs = NEEDS_BUCKET,
    .body = BODY_XML,
    .state_size = sizeof(struct deletion),
    .run = delete_many,
    .fini = fini,
};
