/* probe.c - tells a health check from a request for data. */
#include "node/s3/probe.h"

#include "common/base/text.h"
#include "node/routes/routes.h"
#include "node/s3/core/calls.h"

/* Returns NULL for any other path. */
static route_begin_fn *find_route(struct span path)
{
    static const struct {
        const char *path;
        route_begin_fn *begin;
    } probes[] = {
        {"/health", health_begin},
        {"/ready", ready_begin},
        {"/minio/health/live", health_begin},
        {"/minio/health/ready", health_begin}, /* MinIO's does not ask for a quorum either */
        {"/minio/health/cluster", ready_begin},
        {"/minio/health/cluster/read", ready_begin},
    };

    for (size_t i = 0; i < sizeof(probes) / sizeof(*probes); i++)
        if (span_eq(path, span_str(probes[i].path)))
            return probes[i].begin;
    return NULL;
}

/*
 * An SDK without credentials must still learn that the bucket `health` does not exist. Headers
 * named x-amz-* show nothing, since `mc ready` sends one.
 */
static bool is_from_s3_client(const struct fields *headers)
{
    for (size_t i = 0; i < fields_count(headers); i++)
        if (text_lists("authorization amz-sdk-*", ' ', fields_at(headers, i)->name))
            return true;
    return false;
}

bool probe_is_possible(const struct s3_request *rq)
{
    return find_route(request_path(rq->x)) != NULL && request_is_read(rq->x) &&
           exchange_query(rq->x).len == 0 && rq->name.host_bucket.len == 0 &&
           !is_from_s3_client(&rq->headers);
}

void probe_reply(const struct s3_request *rq)
{
    (void)find_route(request_path(rq->x))(rq->service, rq->x, (struct span){0});
}

/* --- data of the same name --- */

static struct span data_of(const struct s3_request *rq)
{
    return rq->name.target == TARGET_OBJECT ? rq->name.key : rq->name.dir;
}

bool probe_may_mean_data(const struct s3_request *rq)
{
    const struct service *s = rq->service;

    return s->keyring == NULL || s->cfg->auth.allow_anonymous ||
           access_public_prefixes(s, data_of(rq)).outer != NULL;
}

bool probe_has_found_data(const struct s3_request *rq)
{
    return rq->name.target == TARGET_OBJECT ? record_is_live(&rq->read.rec.rec) : rq->listed.n > 0;
}

/* A request gets its rights only when it is authenticated. */
static void end_looking(struct s3_request *rq)
{
    rq->scope = (struct scope){0};
    rq->with_bucket(rq);
}

static void list_bucket(struct s3_request *rq);

static void check_listing(struct s3_request *rq)
{
    (rq->listed.n == 0 && rq->listed.more ? list_bucket : end_looking)(rq);
}

static void list_bucket(struct s3_request *rq)
{
    const struct list_args args = {
        .prefix = rq->name.dir, .start_after = buf_span(&rq->listed.next), .limit = 1};

    s3_list(rq, &args, check_listing);
}

void probe_look_for_data(struct s3_request *rq, s3_step *then)
{
    rq->with_bucket = then;
    (void)scope_init(&rq->scope, ROLE_READ_ONLY, rq->name.dir);
    if (rq->name.target == TARGET_OBJECT)
        s3_read(rq, rq->name.key, WANTS_RECORD, end_looking);
    else
        list_bucket(rq);
}
