/*
 * handler.c - the life of a request: admit, parse, check its origin, authenticate, choose the
 * operation, authorize, find its bucket or upload, receive the body, run.
 *
 * begin() is called again after each wait: for CORS rules, the token table, a bucket or an upload.
 * All come before 100 Continue, so no body is sent in vain.
 */
#include "common/client/names/known_dirs.h"
#include "node/s3/s3.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "common/base/text.h"
#include "node/s3/addressing.h"
#include "node/s3/auth.h"
#include "node/s3/body.h"
#include "node/s3/core/bucket.h"
#include "node/s3/core/known_rules.h"
#include "node/s3/core/multipart.h"
#include "node/s3/core/origin.h"
#include "node/s3/core/walk.h"
#include "node/s3/ops/operations.h"
#include "node/s3/post.h"
#include "node/s3/probe.h"

#define N_WORKERS 4u

static void add_header(void *headers, const char *name, const char *value)
{
    fields_add(headers, name, value);
}

static enum s3_code parse(struct s3_request *rq, struct err *why)
{
    struct service *s = rq->service;
    enum s3_code code;

    exchange_headers(rq->x, add_header, &rq->headers);
    if (rq->headers.list.err < 0)
        return s3_no_memory(why);
    if (!access_passes_gate(s, rq->x, addressing_is_own_host(rq), why))
        return S3_ACCESS_DENIED;
    if (s->displaced)
        return err_set(why, S3_SERVICE_UNAVAILABLE, DISPLACED_TEXT);
    code = addressing_parse(rq, why);
    return code != S3_OK ? code : fields_parse_query(&rq->query, exchange_query(rq->x), why);
}

/* Returns NULL if it has replied. */
static struct s3_request *request_new(struct s3 *s3, struct exchange *x)
{
    struct service *s = s3->service;
    struct s3_request *rq = NULL;
    struct response r = {0};
    enum s3_code code;
    struct err why;

    metrics_started(s->metrics, ROUTE_S3);
    if (!service_admit(s, x)) {
        code = err_set(&why, S3_SLOW_DOWN, "%u requests are under way already", s->clients_max);
    } else if ((rq = calloc(1, sizeof(*rq))) == NULL) {
        code = s3_no_memory(&why);
    } else {
        rq->s3 = s3;
        rq->service = s;
        rq->x = x;
        rq->actor = (struct actor){.peer = exchange_peer(x), .kind = CLIENT_S3};
        rq->memory = (struct budget_claim){.budget = s->memory, .x = x};
        exchange_set_user(x, rq);
        code = parse(rq, &why);
    }
    if (code == S3_OK)
        return rq;
    if (code == S3_ACCESS_DENIED && probe_is_possible(rq)) { /* the gate is not for probes */
        probe_reply(rq);
        return NULL;
    }
    s3_error_response(&r, code, why.msg);
    exchange_reply(x, &r);
    return NULL;
}

static void request_free(struct s3_request *rq)
{
    if (rq->state != NULL && rq->op->fini != NULL)
        rq->op->fini(rq->state);
    free(rq->state);
    buf_fini(&rq->multipart.key);
    buf_fini(&rq->object.metadata);
    buf_fini(&rq->object.parts);
    buf_fini(&rq->object.source);
    buf_fini(&rq->object.ceilings);
    buf_fini(&rq->object.kept);
    buf_fini(&rq->object.attrs);
    walk_free(rq->walk);
    read_result_fini(&rq->read);
    write_result_fini(&rq->written);
    list_result_fini(&rq->listed);
    move_check_fini(&rq->moves.check);
    upload_free(rq->upload);
    buf_fini(&rq->document);
    budget_release(&rq->memory);
    content_fini(&rq->content);
    post_free(rq->post);
    buf_fini(&rq->suspect);
    fields_fini(&rq->headers);
    fields_fini(&rq->query);
    s3_name_fini(&rq->name);
    free(rq);
}

/*
 * The JavaScript SDK presigns before it has the body, and adds the checksum of none, with its name.
 * Amazon ignores both. Any other checksum is verified.
 */
static bool is_placeholder(const struct field *f)
{
    enum algorithm algorithm = algorithm_find(span_str(f->name));
    struct digest given;

    if (algorithm == ALGORITHM_NONE)
        return text_is(span_str(f->name), "x-amz-sdk-checksum-algorithm");
    return digest_parse(algorithm, span_str(f->value), &given) && digest_is_of_nothing(&given);
}

/* A presigned URL may have its headers in the query. */
static enum s3_code hoist_headers(struct s3_request *rq, struct err *why)
{
    for (size_t i = 0; i < fields_count(&rq->query); i++) {
        const struct field *f = fields_at(&rq->query, i);

        if (field_is_header(f) && !text_lists(SIGNATURE_PARAMS, ' ', f->name) &&
            !is_placeholder(f) && fields_get(&rq->headers, f->name) == NULL)
            fields_add(&rq->headers, f->name, f->value);
    }
    return rq->headers.list.err < 0 ? s3_no_memory(why) : S3_OK;
}

static enum s3_code authorize(const struct s3_request *rq, struct err *why)
{
    const struct s3_name *name = &rq->name;

    if (name->target == TARGET_OBJECT)
        return s3_allow(rq, rq->op->role, name->key, why);
    return s3_allow(rq, rq->op->role, bucket_part_in_scope(name->dir, &rq->scope), why);
}

static enum s3_code check(struct s3_request *rq, struct err *why)
{
    enum s3_code code = hoist_headers(rq, why);

    if (code == S3_OK)
        code = operation_choose(rq, why);
    if (code == S3_OK)
        code = authorize(rq, why);
    if (code != S3_OK)
        return code;
    if (rq->op->state_size > 0 && (rq->state = calloc(1, rq->op->state_size)) == NULL)
        return s3_no_memory(why);
    return rq->op->check != NULL ? rq->op->check(rq, why) : S3_OK;
}

/* --- before the body, last step first --------------------------------------------------------- */

static void go_on(struct s3_request *rq)
{
    exchange_go_on(rq->x);
}

/* Calls the cluster. Unless that replies, the next step follows on the server's thread. */
static void defer(struct s3_request *rq, void (*call)(struct s3_request *, s3_step *),
                  s3_step *then)
{
    if (!exchange_defer(rq->x)) {
        s3_fail(rq, S3_SERVICE_UNAVAILABLE, "the server is stopping");
        return;
    }
    rq->phase = PHASE_DEFERRED;
    rq->resume = then;
    call(rq, go_on);
}

static void prepare(struct s3_request *rq)
{
    struct err why;
    enum s3_code code = check(rq, &why);

    if (code != S3_OK)
        s3_fail(rq, code, "%s", why.msg);
    else if (rq->op->needs == NEEDS_UPLOAD)
        defer(rq, multipart_require, body_begin);
    else if (rq->op->needs == NEEDS_BUCKET && !bucket_is_known(rq))
        defer(rq, bucket_require, body_begin);
    else
        body_begin(rq);
}

/* Returns true if it has begun the form. That has its signature in the body. */
static bool begin_if_form(struct s3_request *rq)
{
    if (strcmp(exchange_method(rq->x), "POST") != 0 || operation_choose(rq, NULL) != S3_OK ||
        rq->op != &op_post_object)
        return false;
    post_begin(rq);
    return true;
}

static void authenticate(struct s3_request *rq)
{
    rq->resume = authenticate;
    if (begin_if_form(rq) || !s3_authenticate(rq))
        return;
    if (rq->suspect.len > 0)
        defer(rq, addressing_verify, prepare);
    else
        prepare(rq);
}

static void probe_unless_found(struct s3_request *rq)
{
    if (probe_has_found_data(rq))
        authenticate(rq);
    else
        probe_reply(rq);
}

/* --- the server's callbacks ------------------------------------------------------------------- */

static void on_begin(void *ctx, struct exchange *x)
{
    struct s3_request *rq = exchange_was_deferred(x) ? exchange_user(x) : request_new(ctx, x);

    if (rq == NULL || exchange_replied(x))
        return;
    rq->phase = PHASE_CHECKING;
    if (rq->resume != NULL)
        rq->resume(rq);
    else if (origin_matters(rq))
        defer(rq, origin_check, authenticate);
    else if (!probe_is_possible(rq))
        authenticate(rq);
    else if (probe_may_mean_data(rq))
        defer(rq, probe_look_for_data, probe_unless_found);
    else
        probe_reply(rq);
}

static void count(void *ctx, struct exchange *x, uint64_t n_sent)
{
    struct s3_request *rq = exchange_user(x);

    (void)ctx;
    if (rq != NULL && rq->scope.role != ROLE_NONE)
        service_count(rq->service, x, &rq->actor, rq->name.key, n_sent, &rq->counted);
}

static void on_part(void *ctx, struct exchange *x, struct span part)
{
    struct s3_request *rq = exchange_user(x);

    count(ctx, x, 0);
    (rq->post != NULL ? post_add : body_add)(rq, part);
}

static void on_end(void *ctx, struct exchange *x)
{
    struct s3_request *rq = exchange_user(x);

    (void)ctx;
    if (rq->post != NULL)
        post_end(rq);
    else
        body_end(rq, (struct span){0});
}

static void on_gone(void *ctx, struct exchange *x)
{
    struct service *s = ((struct s3 *)ctx)->service;

    atomic_fetch_sub(&s->n_clients, 1);
    metrics_finished(s->metrics, ROUTE_S3, exchange_method(x), exchange_status(x),
                     s->clock->mono_us(s->clock) - exchange_started_us(x), exchange_bytes_in(x),
                     exchange_bytes_out(x));
    count(ctx, x, exchange_status(x) != 0 ? exchange_bytes_out(x) : 0);
    if (exchange_user(x) != NULL)
        request_free(exchange_user(x));
}

void s3_serve(struct s3 *s3, struct server_opts *opts)
{
    opts->handler = (struct server_handler){on_begin, on_part, on_end, on_gone, NULL, count};
    opts->ctx = s3;
    opts->problem = s3_problem;
    opts->n_threads = server_front_threads(); /* the handlers never wait */
}

int s3_new(struct service *service, const struct s3_opts *opts, struct s3 **out)
{
    struct s3 *s3 = malloc(sizeof(*s3));
    int err;

    if (s3 == NULL)
        return -ENOMEM;
    *s3 = (struct s3){.opts = *opts,
                      .service = service,
                      .buckets = known_buckets_new(),
                      .rules = known_rules_new(service),
                      .clear_dirs = known_dirs_new()};
    (void)gethostname(s3->hostname, sizeof(s3->hostname) - 1);
    err = s3->buckets == NULL || s3->rules == NULL || s3->clear_dirs == NULL
              ? -ENOMEM
              : workers_new(N_WORKERS, "kv-s3", &s3->workers);
    if (err < 0)
        s3_free(s3);
    else
        *out = s3;
    return err;
}

void s3_free(struct s3 *s3)
{
    if (s3 == NULL)
        return;
    workers_free(s3->workers);
    known_buckets_free(s3->buckets);
    known_rules_free(s3->rules);
    known_dirs_free(s3->clear_dirs);
    free(s3);
}
