/* request.c - replies, and checks that several operations make. */
#include "node/s3/core/request.h"

#include <stdarg.h>
#include <stdio.h>

#include "common/base/log.h"
#include "common/base/text.h"
#include "node/s3/core/operation.h"
#include "node/s3/protocol/xml_write.h"

#define QUICK_SIZE_MAX                                                                             \
    (4U << 20) /* only trouble makes this much slow, and that deserves a status */

void s3_reply(struct s3_request *rq, struct response *r)
{
    struct exchange *x = rq->x;
    bool deferred = rq->phase == PHASE_DEFERRED;

    exchange_reply(x, r);
    if (deferred)
        exchange_go_on(x);
}

void s3_reply_status(struct s3_request *rq, unsigned status)
{
    s3_reply(rq, &(struct response){.status = status});
}

void s3_reply_xml(struct s3_request *rq, struct response *r, const char *root)
{
    xml_close(&r->text, root);
    if (r->text.err < 0 || !budget_try(&rq->memory, r->text.len, FOR_MADE_RESPONSE)) {
        response_fini(r);
        s3_fail(rq, S3_SLOW_DOWN, NO_ROOM_TEXT);
        return;
    }
    r->status = 200;
    response_header(r, "Content-Type", "application/xml");
    s3_reply(rq, r);
}

void s3_expect_delay(struct s3_request *rq, uint64_t size)
{
    struct response r = {.status = 200};

    if (size <= QUICK_SIZE_MAX)
        return;
    response_header(&r, "Content-Type", "application/xml");
    buf_add_str(&r.text, XML_DECLARATION);
    exchange_pad(rq->x, &r);
}

static void on_memory(struct budget_claim *c, int err)
{
    struct s3_request *rq = container_of(c, struct s3_request, memory);

    if (err < 0)
        s3_fail(rq, S3_SLOW_DOWN, NO_ROOM_TEXT);
    else
        rq->with_memory(rq);
}

void s3_begin_work(struct s3_request *rq, uint64_t size, uint64_t memory_len, s3_step *then)
{
    int r;

    s3_expect_delay(rq, size);
    rq->with_memory = then;
    rq->memory.is_patient = size > QUICK_SIZE_MAX;
    r = budget_reserve(&rq->memory, memory_len, on_memory);
    if (r != BUDGET_WAIT)
        on_memory(&rq->memory, r);
}

void s3_fail(struct s3_request *rq, enum s3_code code, const char *fmt, ...)
{
    struct response r = {0};
    struct err why;
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(why.msg, sizeof(why.msg), fmt, ap);
    va_end(ap);
    s3_error_response(&r, code, why.msg);
    s3_reply(rq, &r);
}

void s3_fail_errno(struct s3_request *rq, int err, const struct err *why)
{
    struct err text = why != NULL ? *why : (struct err){0};
    enum s3_code code = s3_code_of_errno(err, &text);

    s3_fail(rq, code, "%s", text.msg);
}

struct scope s3_scope_at(const struct s3_request *rq, struct span key)
{
    if (rq->terms.more_prefixes.len == 0 || span_eq(s3_bucket_of(key), rq->name.dir))
        return rq->scope;
    return s3_terms_scope(&rq->terms, &rq->first_scope, key);
}

static enum role role_needed(const struct s3_request *rq, enum role role)
{
    return rq->terms.appends && rq->op->appending != APPENDING_REFUSED ? ROLE_READ_ONLY : role;
}

enum s3_code s3_allow(const struct s3_request *rq, enum role role, struct span key, struct err *why)
{
    const struct scope s = s3_scope_at(rq, key);

    if (scope_allows_key(&s, role_needed(rq, role), key))
        return S3_OK;
    return err_set(why, S3_ACCESS_DENIED, "not allowed for %s %s token%s%s%s",
                   rq->terms.appends ? "an" : "a",
                   rq->terms.appends ? "append-only" : role_name(s.role),
                   s.prefix_len > 0 ? " with the prefix " : "",
                   s.prefix_len > 0 ? log_quote(s.prefix, s.prefix_len) : "",
                   rq->terms.more_prefixes.len > 0 ? ", among others" : "");
}

enum s3_code s3_number(const struct s3_request *rq, const char *param, uint64_t *out,
                       struct err *why)
{
    const char *text = fields_get(&rq->query, param);

    if (text == NULL || text_number(span_str(text), INT32_MAX, out))
        return S3_OK;
    return err_set(why, S3_INVALID_ARGUMENT, "%s must be a number from 0 to %d", param, INT32_MAX);
}
