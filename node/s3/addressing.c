/*
 * addressing.c - without --s3-domain, "box.example.org" may be a bucket or just a name of this
 * server. It counts as a bucket if that exists, and the rest is an S3 endpoint or a name that this
 * process knows itself by. For a change, any name that a server may have will do.
 */
#include "node/s3/addressing.h"

#include <ctype.h>
#include <string.h>

#include "node/s3/core/calls.h"
#include "node/s3/protocol/host.h"

#define REFUSAL                                                                                    \
    "the bucket is in the host name %.*s: use path-style addressing, or start kvnode with "        \
    "--s3-domain"

/* Keeps the shortest LABELS of a host that is "LABELS.OWN". Returns true if the host is OWN. */
static bool compare(struct span host, const char *own, struct span *labels)
{
    struct span found = host_below(host, host_name(span_str(own)));

    if (found.len > 0 && (labels->len == 0 || found.len < labels->len))
        *labels = found;
    return host_is_named_in(host, own);
}

static bool changes(const char *method)
{
    return strcmp(method, "PUT") == 0 || strcmp(method, "POST") == 0 ||
           strcmp(method, "DELETE") == 0;
}

static struct span likely_bucket(const struct s3_request *rq, struct span host)
{
    const char *const own[] = {"localhost", rq->s3->opts.addr, rq->service->addr, rq->s3->hostname};
    const struct layout *l = cluster_layout(rq->service->cluster);
    struct span labels = {0};

    if (host.len == 0 || memchr(host.data, '.', host.len) == NULL)
        return labels;
    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++)
        if (own[i] != NULL && compare(host, own[i], &labels))
            return (struct span){0};
    for (unsigned i = 0; i < l->n_nodes; i++)
        if (compare(host, l->nodes[i].host, &labels))
            return (struct span){0};
    if (labels.len == 0)
        labels = host_before_s3(host);
    return labels.len == 0 && changes(exchange_method(rq->x)) ? host_before_server(host) : labels;
}

static enum s3_code note_suspect(struct s3_request *rq, struct span host, struct err *why)
{
    struct span labels = likely_bucket(rq, host);

    for (size_t i = 0; i < labels.len; i++)
        buf_u8(&rq->suspect, (uint8_t)tolower(labels.data[i]));
    if (rq->suspect.err < 0)
        return s3_no_memory(why);
    /* If the path names the same bucket, no other can come to harm. */
    if (!bucket_name_is_valid(buf_span(&rq->suspect)) ||
        span_eq(buf_span(&rq->suspect), rq->name.bucket)) {
        buf_clear(&rq->suspect);
        return S3_OK;
    }
    if (rq->name.target == TARGET_SERVICE && strcmp(exchange_method(rq->x), "GET") != 0)
        return err_set(why, S3_INVALID_REQUEST, REFUSAL, (int)host.len, (const char *)host.data);
    buf_u8(&rq->suspect, '/');
    return rq->suspect.err < 0 ? s3_no_memory(why) : S3_OK;
}

bool addressing_is_own_host(const struct s3_request *rq)
{
    const char *domain = rq->s3->opts.domain;
    struct span host = host_name(request_host(rq->x)), bucket = {0};

    return host_is_named_in(host, rq->s3->opts.addr) ||
           (domain != NULL && (compare(host, domain, &bucket) || bucket.len > 0));
}

enum s3_code addressing_parse(struct s3_request *rq, struct err *why)
{
    const char *domain = rq->s3->opts.domain;
    struct span host = host_name(request_host(rq->x)), bucket = {0};
    bool is_domain = domain != NULL && compare(host, domain, &bucket);
    enum s3_code code;

    if (bucket.len > 0)
        return name_parse_hosted(bucket, request_path(rq->x), &rq->name, why);
    code = name_parse(request_path(rq->x), &rq->name, why);
    return code != S3_OK || is_domain ? code : note_suspect(rq, host, why);
}

static void check_listing(struct s3_request *rq)
{
    const struct list_args more = {
        .prefix = buf_span(&rq->suspect), .start_after = buf_span(&rq->listed.next), .limit = 1};
    struct span host = host_name(request_host(rq->x));

    if (rq->listed.n > 0)
        s3_fail(rq, S3_INVALID_REQUEST, REFUSAL, (int)host.len, (const char *)host.data);
    else if (rq->listed.more)
        s3_list(rq, &more, check_listing);
    else
        rq->with_bucket(rq);
}

void addressing_verify(struct s3_request *rq, s3_step *then)
{
    rq->with_bucket = then;
    s3_list(rq, &(struct list_args){.prefix = buf_span(&rq->suspect), .limit = 1}, check_listing);
}
