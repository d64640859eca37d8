/* op_list_objects.c - ListObjects, ListObjectsV2 and ListObjectVersions. */
#include "common/base/text.h"
#include "node/s3/core/listing.h"
#include "node/s3/ops/operations.h"
#include "node/s3/protocol/xml_write.h"

struct object_list {
    struct listing listing;
    struct buf token;
};

static bool is_v2(const struct s3_request *rq)
{
    return rq->op == &op_list_objects_v2;
}

static bool lists_versions(const struct s3_request *rq)
{
    return rq->op == &op_list_versions;
}

static const char *position_param(const struct s3_request *rq)
{
    return is_v2(rq) ? "start-after" : lists_versions(rq) ? "key-marker" : "marker";
}

static enum s3_code check(struct s3_request *rq, struct err *why)
{
    struct object_list *l = rq->state;
    struct walk_opts *walk = &l->listing.walk;
    struct span version = fields_span(&rq->query, "version-id-marker");
    enum s3_code code = listing_take_token(rq, &l->token, why);

    if (code != S3_OK)
        return code;
    if (is_v2(rq) && !text_is(fields_span(&rq->query, "list-type"), "2"))
        return err_set(why, S3_INVALID_ARGUMENT, "list-type can only be 2");
    if (version.len > 0 && !span_eq(version, span_str("null")))
        return err_set(why, S3_INVALID_ARGUMENT, "version-id-marker can only be null");
    walk->base = rq->name.dir;
    walk->after =
        l->token.len > 0 ? buf_span(&l->token) : fields_span(&rq->query, position_param(rq));
    walk->reads_integrity = true;
    return listing_take(&l->listing, rq, "max-keys", why);
}

static void add_contents(const struct s3_request *rq, const struct listing *l, struct buf *out)
{
    bool with_owner = !is_v2(rq) || text_is(fields_span(&rq->query, "fetch-owner"), "true");
    const char *element = lists_versions(rq) ? "Version" : "Contents";
    const struct walk *w = rq->walk;

    for (size_t i = 0; i < w->n; i++) {
        const struct walk_item *item = &w->items[i];

        if (item->kind != ITEM_KEY)
            continue;
        xml_open(out, element);
        xml_key(out, "Key", walk_name(w, i), l->url_encoded);
        if (lists_versions(rq))
            buf_add_str(out, "<VersionId>null</VersionId><IsLatest>true</IsLatest>");
        xml_time(out, "LastModified", item->mtime_ns);
        xml_text(out, "ETag", span_str(item->etag));
        xml_number(out, "Size", item->size);
        xml_text(out, "StorageClass", span_str("STANDARD"));
        if (with_owner)
            xml_owner(out, "Owner");
        xml_close(out, element);
    }
}

static void add_markers(const struct s3_request *rq, const struct listing *l, struct buf *out)
{
    const struct walk *w = rq->walk;

    xml_key(out, "Marker", l->walk.after, l->url_encoded);
    if (w->truncated)
        xml_key(out, "NextMarker", walk_name(w, w->n - 1), l->url_encoded);
}

static void add_version_markers(const struct s3_request *rq, const struct listing *l,
                                struct buf *out)
{
    const struct walk *w = rq->walk;

    xml_key(out, "KeyMarker", l->walk.after, l->url_encoded);
    xml_text(out, "VersionIdMarker", fields_span(&rq->query, "version-id-marker"));
    if (!w->truncated)
        return;
    xml_key(out, "NextKeyMarker", walk_name(w, w->n - 1), l->url_encoded);
    xml_text(out, "NextVersionIdMarker", span_str("null"));
}

static void add_tokens(const struct s3_request *rq, const struct listing *l, struct buf *out)
{
    const char *token = fields_get(&rq->query, "continuation-token");
    const char *start = fields_get(&rq->query, "start-after");
    const struct walk *w = rq->walk;
    size_t n = 0;

    for (size_t i = 0; i < w->n; i++)
        n += w->items[i].kind != ITEM_DELETED_SINCE;
    xml_number(out, "KeyCount", n);
    if (start != NULL)
        xml_key(out, "StartAfter", span_str(start), l->url_encoded);
    if (token != NULL)
        xml_text(out, "ContinuationToken", span_str(token));
    if (w->truncated)
        listing_add_token(out, "NextContinuationToken", walk_name(w, w->n - 1));
}

static void reply(struct s3_request *rq)
{
    const struct listing *l = &((struct object_list *)rq->state)->listing;
    const char *root = lists_versions(rq) ? "ListVersionsResult" : "ListBucketResult";
    struct response r = {0};

    xml_begin(&r.text, root);
    xml_text(&r.text, "Name", rq->name.bucket);
    xml_number(&r.text, "MaxKeys", l->walk.limit);
    xml_key(&r.text, "Prefix", l->walk.prefix, l->url_encoded);
    if (lists_versions(rq))
        add_version_markers(rq, l, &r.text);
    else
        (is_v2(rq) ? add_tokens : add_markers)(rq, l, &r.text);
    listing_add_common(l, rq->walk, &r.text);
    add_contents(rq, l, &r.text);
    s3_reply_xml(rq, &r, root);
}

static void run(struct s3_request *rq)
{
    walk_start(rq, &((struct object_list *)rq->state)->listing.walk, reply);
}

static void fini(void *state)
{
    buf_fini(&((struct object_list *)state)->token);
}

const struct s3_operation op_list_objects = {
    .method = "GET",
    .target = TARGET_BUCKET,
    .params = "prefix delimiter encoding-type max-keys marker",
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .state_size = sizeof(struct object_list),
    .check = check,
    .run = run,
    .fini = fini,
};

const struct s3_operation op_list_objects_v2 = {
    .method = "GET",
    .target = TARGET_BUCKET,
    .param = "list-type",
    /* With metadata=true, MinIO's clients ask for more than S3 lists, and do without it. */
    .params = "prefix delimiter encoding-type max-keys start-after continuation-token fetch-owner "
              "metadata",
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .state_size = sizeof(struct object_list),
    .check = check,
    .run = run,
    .fini = fini,
};

const struct s3_operation op_list_versions = {
    .method = "GET",
    .target = TARGET_BUCKET,
    .param = "versions",
    .params = "prefix delimiter encoding-type max-keys key-marker version-id-marker metadata",
    .role = ROLE_READ_ONLY,
    .needs = NEEDS_BUCKET,
    .state_size = sizeof(struct object_list),
    .check = check,
    .run = run,
    .fini = fini,
};
