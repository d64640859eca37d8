/* origin.c - reads the rules for each request, so that a change holds at once on every node. */
#include "node/s3/core/origin.h"

#include <string.h>

#include "node/s3/core/calls.h"
#include "node/s3/protocol/cors.h"

#define VARY "Origin, Access-Control-Request-Method, Access-Control-Request-Headers"

static bool is_preflight(const struct s3_request *rq)
{
    return strcmp(exchange_method(rq->x), "OPTIONS") == 0;
}

bool origin_matters(const struct s3_request *rq)
{
    return is_preflight(rq) || fields_get(&rq->headers, "Origin") != NULL;
}

static void answer_preflight(struct s3_request *rq, struct span rules)
{
    const struct cors_request asked = {
        .origin = fields_span(&rq->headers, "Origin"),
        .method = fields_span(&rq->headers, "Access-Control-Request-Method"),
        .headers = fields_span(&rq->headers, "Access-Control-Request-Headers"),
    };
    struct response r = {.status = 200};

    if (asked.origin.len == 0 || asked.method.len == 0) {
        s3_fail(rq, S3_INVALID_REQUEST, "OPTIONS needs Origin and Access-Control-Request-Method");
    } else if (cors_allows(rules, &asked, &r)) {
        response_header_span(&r, "Vary", span_str(VARY));
        s3_reply(rq, &r);
    } else {
        s3_fail(rq, S3_ACCESS_FORBIDDEN,
                "no CORS rule of the bucket allows this origin, method and headers");
    }
}

static void admit(struct s3_request *rq, struct span rules)
{
    const struct cors_request asked = {.origin = fields_span(&rq->headers, "Origin"),
                                       .method = span_str(exchange_method(rq->x))};
    struct response added = {0};

    rq->has_cors_rule = cors_allows(rules, &asked, &added);
    exchange_add_headers(rq->x, &added);
    response_fini(&added);
    if (rq->has_cors_rule || !is_cross_origin_write(rq->x))
        rq->with_bucket(rq);
    else
        s3_fail(rq, S3_ACCESS_DENIED,
                "cross-origin write from Origin %.200s: no CORS rule allows it",
                (const char *)asked.origin.data);
}

static void check_marker(struct s3_request *rq)
{
    struct span rules = {0};

    (void)xattr_find(rq->read.rec.rec.attrs, CORS_ATTR, &rules);
    (is_preflight(rq) ? answer_preflight : admit)(rq, rules);
}

void origin_check(struct s3_request *rq, s3_step *then)
{
    rq->with_bucket = then;
    if (rq->name.target == TARGET_SERVICE)
        check_marker(rq);
    else
        s3_read(rq, rq->name.dir, WANTS_RECORD, check_marker);
}
