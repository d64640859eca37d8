/*
 * fuzz_s3_header.c - what S3 reads before the body: the host, the path, the query, signatures,
 * metadata, conditions and ranges.
 *
 * Input: the request's target, then a line "name:value" for each header.
 */
#include <string.h>

#include "common/base/text.h"
#include "common/proto/keypath.h"
#include "node/http/conditions.h"
#include "node/s3/protocol/content.h"
#include "node/s3/protocol/host.h"
#include "node/s3/protocol/metadata.h"
#include "node/s3/protocol/name.h"
#include "node/s3/protocol/preconditions.h"
#include "node/s3/protocol/integrity.h"
#include "tests/fuzz/fuzz.h"

static void check_name(const struct s3_name *name)
{
    struct s3_name again = {0};
    struct buf url = {0};

    CLAIM(name->target == TARGET_SERVICE || key_check(name->key) == 0);
    CLAIM(name->target != TARGET_OBJECT || name->dir.len + name->object.len == name->key.len);
    text_uri_encode(&url, name->path, SLASHES_KEPT);
    CLAIM(name_parse(buf_span(&url), &again, NULL) == S3_OK && span_eq(again.key, name->key));
    s3_name_fini(&again);
    buf_fini(&url);
}

/* A bucket from the host name is one whole bucket, whatever the path. */
static void check_host(struct span authority, struct span path)
{
    struct span host = host_name(authority), bucket = host_below(host, span_str("example"));
    struct span labels = host_before_s3(host), first = host_before_server(host);
    struct s3_name name = {0};

    CLAIM(labels.len == 0 || (span_has_prefix(host, labels) && host.data[labels.len] == '.'));
    CLAIM(first.len == 0 || (span_has_prefix(host, first) && host.data[first.len] == '.'));
    if (bucket.len > 0 && name_parse_hosted(bucket, path, &name, NULL) == S3_OK) {
        CLAIM(name.bucket.len == bucket.len && span_eq(name.host_bucket, name.bucket));
        CLAIM(name.path.len == 1 + name.object.len && key_check(name.key) == 0);
    }
    s3_name_fini(&name);
}

/* No input has the right signature, as none knows the secret. */
static void check_signature(const struct signed_request *rq)
{
    struct sigv4_chain chain;
    struct signature s;

    if (signature_parse(rq->headers, rq->query, &s, NULL) != S3_OK || s.place == SIGNATURE_ABSENT)
        return;
    CLAIM(s.access_key[0] != '\0');
    if (s.version == SIGNATURE_V2) {
        CLAIM(signature_check_time(&s, INT64_MAX, NULL) != S3_OK);
        CLAIM(sigv2_verify(&s, rq, "a secret", NULL) != S3_OK);
        return;
    }
    CLAIM(strlen(s.timestamp) == sizeof(s.timestamp) - 1);
    CLAIM(signature_check_time(&s, s.time_s + SIGV4_EXPIRES_MAX_S, NULL) != S3_OK);
    CLAIM(sigv4_verify(&s, rq, "a secret", &chain, NULL) != S3_OK);
}

/* What was accepted makes a valid record, and comes back as headers without line ends. */
static void check_metadata(const struct fields *headers, const struct fields *query)
{
    struct record rec = {.version = {.counter = 1, .proposer = 1}};
    const struct preconditions conditions = preconditions_of_target(headers);
    struct buf attrs = {0};
    struct response r = {0};
    const char *name, *value;

    if (metadata_from_headers(headers, &attrs, NULL) == S3_OK) {
        CLAIM(integrity_add(&attrs, &(struct integrity){0}, 0) != NULL &&
              attrs.len <= ATTRS_LEN_MAX);
        rec.attrs = buf_span(&attrs);
        metadata_to_headers(&rec, query, "text/plain", &r);
    }
    for (size_t pos = 0; response_next_header(&r, &pos, &name, &value);)
        CLAIM(!strpbrk(name, ": \r\n") && !strpbrk(value, "\r\n") &&
              strcmp(name, "x-amz-missing-meta") != 0);
    CLAIM(preconditions_write(&conditions, &rec) == 0 ||
          preconditions_read(&conditions, &rec) != 0);
    response_fini(&r);
    buf_fini(&attrs);
}

static void check_body_headers(const struct fields *headers)
{
    const struct range range = range_parse(fields_get(headers, "Range"));
    struct content content = {0};
    uint64_t offset, length;

    if (range_resolve(&range, 100, &offset, &length) != 416)
        CLAIM(length > 0 && offset + length <= 100);
    if (content_begin(&content, &(struct content_opts){.headers = headers}, NULL) == S3_OK)
        CLAIM(content_end(&content, NULL) != S3_OK || content.length == 0);
    content_fini(&content);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *text = strndup(size > 0 ? (const char *)data : "", size), *rest = text;
    struct span query_text = span_str(strsep(&rest, "\n"));
    struct span path = text_until(&query_text, '?');
    struct fields headers = {0}, query = {0};
    struct s3_name name = {0};

    while (rest != NULL) {
        char *value = strsep(&rest, "\n");
        const char *header = strsep(&value, ":");

        fields_add(&headers, header, value != NULL ? value : "");
    }
    check_host(fields_span(&headers, "Host"), path);
    if (name_parse(path, &name, NULL) == S3_OK &&
        fields_parse_query(&query, query_text, NULL) == S3_OK) {
        check_name(&name);
        check_signature(
            &(struct signed_request){"GET", name.path, &query, &headers, "", .raw_path = path});
        check_metadata(&headers, &query);
        check_body_headers(&headers);
    }
    s3_name_fini(&name);
    fields_fini(&query);
    fields_fini(&headers);
    free(text);
    return 0;
}
