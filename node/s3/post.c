/* post.c - admits a form when its file begins, and passes that on to body.c. */
#include "node/s3/post.h"

#include <inttypes.h>
#include <stdlib.h>

#include "node/s3/auth.h"
#include "node/s3/body.h"
#include "node/s3/core/calls.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/policy.h"

struct post {
    struct form form;
    struct buf file; /* its bytes that were not passed on yet */
    struct size_range sizes;
    bool is_admitted;
};

void post_begin(struct s3_request *rq)
{
    uint64_t length = exchange_body_length(rq->x);
    uint64_t max = cluster_value_size_max(rq->service->cluster);
    enum s3_code code;
    struct err why;

    rq->phase = PHASE_RECEIVING;
    rq->post = calloc(1, sizeof(*rq->post));
    if (rq->post == NULL)
        code = s3_no_memory(&why);
    else if (length != BODY_LENGTH_UNKNOWN && length > max + 3ULL * FORM_LEN_MAX)
        code = err_set(&why, S3_ENTITY_TOO_LARGE, "an object has at most %" PRIu64 " bytes", max);
    else
        code = form_begin(&rq->post->form, fields_span(&rq->headers, "Content-Type"), &why);
    if (code != S3_OK)
        s3_fail(rq, code, "%s", why.msg);
}

static void use_fields_as_headers(struct s3_request *rq)
{
    buf_set(&rq->headers.list, buf_span(&rq->post->form.fields.list));
}

static enum s3_code check(struct s3_request *rq, struct err *why)
{
    struct span key = fields_span(&rq->headers, "key");
    enum s3_code code;

    if (key.len == 0)
        return err_set(why, S3_INVALID_ARGUMENT, "the form needs a key before its file");
    code = policy_check(&rq->headers, rq->name.bucket, s3_now_ns(rq) / 1000000000, &rq->post->sizes,
                        why);
    if (code == S3_OK)
        code = name_set_object(&rq->name, key, why);
    if (code == S3_OK)
        code = s3_allow(rq, rq->op->role, rq->name.key, why);
    if (code == S3_OK)
        code = operation_check_form(&rq->headers, why);
    return code != S3_OK ? code : rq->op->check(rq, why);
}

/* Returns false if it has replied, or has paused the body for the token table. */
static bool admit(struct s3_request *rq)
{
    enum s3_code code;
    struct err why;

    use_fields_as_headers(rq);
    if (rq->headers.list.err < 0)
        code = s3_no_memory(&why);
    else if (s3_authenticate(rq))
        code = check(rq, &why);
    else
        return false;
    if (code == S3_OK)
        body_begin(rq);
    else
        s3_fail(rq, code, "%s", why.msg);
    rq->post->is_admitted = !exchange_replied(rq->x);
    return rq->post->is_admitted;
}

static uint64_t size_so_far(const struct s3_request *rq)
{
    return rq->content.received + rq->post->file.len;
}

/* True if the file may go on with the bytes at hand. */
static bool may_pass(struct s3_request *rq)
{
    const struct post *p = rq->post;

    if (p->form.state < FORM_FILE || !(p->is_admitted || admit(rq)))
        return false;
    if (size_so_far(rq) <= p->sizes.max)
        return true;
    s3_fail(rq, S3_ENTITY_TOO_LARGE, "the policy allows at most %" PRIu64 " bytes", p->sizes.max);
    return false;
}

void post_add(struct s3_request *rq, struct span piece)
{
    struct post *p = rq->post;
    struct err why;
    enum s3_code code = form_add(&p->form, piece, &p->file, &why);

    if (code != S3_OK) {
        s3_fail(rq, code, "%s", why.msg);
    } else if (may_pass(rq)) {
        body_add(rq, buf_span(&p->file));
        buf_clear(&p->file);
    }
}

void post_end(struct s3_request *rq)
{
    const struct post *p = rq->post;
    struct err why;
    enum s3_code code = form_end(&p->form, &why);

    if (code != S3_OK)
        s3_fail(rq, code, "%s", why.msg);
    else if (!may_pass(rq))
        return;
    else if (size_so_far(rq) < p->sizes.min)
        s3_fail(rq, S3_ENTITY_TOO_SMALL, "the policy needs %" PRIu64 " bytes", p->sizes.min);
    else
        body_end(rq, buf_span(&p->file));
}

void post_free(struct post *p)
{
    if (p == NULL)
        return;
    form_fini(&p->form);
    buf_fini(&p->file);
    free(p);
}
