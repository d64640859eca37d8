/* op_list_buckets.c - ListBuckets: the top-level directories that the token can use. */
#include "common/base/minmax.h"
#include "common/base/text.h"
#include "node/s3/core/bucket.h"
#include "node/s3/core/listing.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/xml_write.h"

#define BUCKETS_PAGE_MAX 10000u

struct bucket_list {
    struct buf after;
    uint64_t limit;
};

static enum s3_code check(struct s3_request *rq, struct err *why)
{
    struct bucket_list *l = rq->state;
    enum s3_code code = listing_take_token(rq, &l->after, why);

    l->limit = BUCKETS_PAGE_MAX;
    return code != S3_OK ? code : s3_number(rq, "max-buckets", &l->limit, why);
}

/* No URL can name the directories "", "." and "..", and this listing has no encoding-type. */
static bool is_bucket(const struct s3_request *rq, const struct entry *e, struct span dir)
{
    struct span name = span_of(dir.data, dir.len - 1);
    const struct scope scope = s3_scope_at(rq, dir);

    return e->prefix_len > 0 && !span_has_prefix(span_str(".."), name) &&
           name.len <= FILE_NAME_LEN_MAX && xml_can_hold(name) &&
           span_has_prefix(name, fields_span(&rq->query, "prefix")) &&
           scope_allows_list(&scope, bucket_part_in_scope(dir, &scope));
}

static void reply(struct s3_request *rq)
{
    const struct walk *w = rq->walk;
    struct response r = {0};

    xml_begin(&r.text, "ListAllMyBucketsResult");
    xml_owner(&r.text, "Owner");
    xml_open(&r.text, "Buckets");
    for (size_t i = 0; i < w->n; i++) {
        struct span dir = walk_name(w, i);

        xml_open(&r.text, "Bucket");
        xml_text(&r.text, "Name", text_until(&dir, '/'));
        xml_time(&r.text, "CreationDate", w->items[i].mtime_ns);
        xml_close(&r.text, "Bucket");
    }
    xml_close(&r.text, "Buckets");
    if (w->truncated)
        listing_add_token(&r.text, "ContinuationToken", walk_name(w, w->n - 1));
    s3_reply_xml(rq, &r, "ListAllMyBucketsResult");
}

static void run(struct s3_request *rq)
{
    const struct bucket_list *l = rq->state;
    struct span scope = scope_prefix(&rq->scope);
    const struct walk_opts opts = {
        .prefix = rq->terms.more_prefixes.len == 0 ? text_until(&scope, '/') : (struct span){0},
        .after = buf_span(&l->after),
        .delimiter = span_str("/"),
        .limit = min_u64(l->limit, BUCKETS_PAGE_MAX),
        .keeps = is_bucket,
    };

    walk_start(rq, &opts, reply);
}

static void fini(void *state)
{
    buf_fini(&((struct bucket_list *)state)->after);
}

const struct s3_operation op_list_buckets = {
    .method = "GET",
    .target = TARGET_SERVICE,
    .params = "prefix max-buckets continuation-token",
    .role = ROLE_READ_ONLY,
    .state_size = sizeof(struct bucket_list),
    .check = check,
    .run = run,
    .fini = fini,
};
