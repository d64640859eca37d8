/*
 * fuzz_s3_body.c - the bodies of S3 requests: XML documents and aws-chunked.
 *
 * Input: what (0 a list of keys, 1 of parts, 2 aws-chunked, 3 the same with signatures, 4 a key to
 * write and read as XML, 5 CORS rules, 6 a stored table of parts), then its bytes.
 */
#include <string.h>

#include "common/base/json.h"
#include "node/s3/protocol/chunked.h"
#include "node/s3/protocol/cors.h"
#include "node/s3/protocol/documents.h"
#include "node/s3/protocol/lifecycle.h"
#include "node/s3/protocol/parts.h"
#include "node/s3/protocol/xml_write.h"
#include "tests/fuzz/fuzz.h"

static void try_keys(struct span document)
{
    struct key_list list = {0};

    if (key_list_parse(document, &list, NULL) == S3_OK) {
        CLAIM(list.n >= 1 && list.n <= DELETE_KEYS_MAX);
        for (size_t i = 0; i < list.n; i++) {
            struct span key = key_list_key(&list, i);

            CLAIM(key.len > 0 && json_is_utf8(key) && memchr(key.data, 0, key.len) == NULL);
        }
    }
    key_list_fini(&list);
}

static void try_parts(struct span document)
{
    struct part_list list = {0};

    if (part_list_parse(document, &list, NULL) == S3_OK) {
        CLAIM(list.parts[0].number >= 1 && list.parts[list.n - 1].number <= PARTS_MAX);
        for (size_t i = 1; i < list.n; i++)
            CLAIM(list.parts[i - 1].number < list.parts[i].number);
    }
    part_list_fini(&list);
}

static enum s3_code decode(struct span body, size_t piece_len, struct sigv4_chain *chain,
                           struct buf *out)
{
    struct input in = {body.data, body.len};
    enum s3_code code = S3_OK;
    struct chunked c;

    CLAIM(chunked_init(&c, chain) == 0);
    while (in.len > 0 && code == S3_OK)
        code = chunked_add(&c, input_bytes(&in, piece_len), out, NULL);
    if (code == S3_OK)
        code = chunked_end(&c, NULL);
    chunked_fini(&c);
    return code;
}

/* The result does not depend on how the body arrives. */
static void try_chunks(struct span body)
{
    struct buf whole = {0}, pieces = {0};

    CLAIM(decode(body, body.len, NULL, &whole) == decode(body, 3, NULL, &pieces));
    CLAIM(span_eq(buf_span(&whole), buf_span(&pieces)) && whole.len <= body.len);
    buf_fini(&whole);
    buf_fini(&pieces);
}

static void try_forgery(struct span body)
{
    struct buf data = {0};

    CLAIM(decode(body, body.len, &(struct sigv4_chain){.key = "a secret"}, &data) != S3_OK);
    buf_fini(&data);
}

/* A key never becomes markup: it comes back as it is, or else XML cannot hold it. */
static void try_escaping(struct span key)
{
    struct key_list list = {0};
    struct buf xml = {0};

    buf_add_str(&xml, "<Delete><Object>");
    xml_text(&xml, "Key", key);
    buf_add_str(&xml, "</Object></Delete>");
    if (key_list_parse(buf_span(&xml), &list, NULL) == S3_OK)
        CLAIM(list.n == 1 && span_eq(key_list_key(&list, 0), key) == xml_can_hold(key));
    CLAIM(!xml_can_hold(key) || json_is_utf8(key));
    key_list_fini(&list);
    buf_fini(&xml);
}

static bool allows(struct span rules, struct buf *headers)
{
    const struct cors_request rq = {span_str("https://a.example"), span_str("PUT"),
                                    span_str("a, b")};
    struct response r = {0};
    bool allowed = cors_allows(rules, &rq, &r);

    *headers = r.headers;
    return allowed;
}

/* Stored rules are normal, and mean what the document did. */
static void try_cors(struct span document)
{
    struct buf rules = {0}, again = {0}, granted = {0}, granted_again = {0};
    bool allowed = allows(document, &granted);

    if (cors_normalize(document, &rules, NULL) == S3_OK) {
        CLAIM(cors_normalize(buf_span(&rules), &again, NULL) == S3_OK);
        CLAIM(span_eq(buf_span(&rules), buf_span(&again)));
        CLAIM(allows(buf_span(&rules), &granted_again) == allowed);
        CLAIM(span_eq(buf_span(&granted), buf_span(&granted_again)));
    } else {
        CLAIM(!allowed && granted.len == 0);
    }
    buf_fini(&rules);
    buf_fini(&again);
    buf_fini(&granted);
    buf_fini(&granted_again);
}

/* Accepted rules can be stored, stay in their bucket, and come back as they are. */
static void try_lifecycle(struct span document)
{
    const struct lifecycle_bucket bucket = {span_str("box/"), .upload_ttl_s = DAY_S};
    struct buf list = {0}, written = {0}, again = {0};
    struct expiry_rule rule;

    if (lifecycle_parse(document, &bucket, &list, NULL) == S3_OK) {
        CLAIM(expiry_rules_check(buf_span(&list)) == 0);
        for (struct cursor c = cursor_of(buf_span(&list)); expiry_rule_next(&c, &rule);)
            CLAIM(span_has_prefix(rule.prefix, bucket.dir));
        xml_begin(&written, LIFECYCLE_ROOT);
        CLAIM(lifecycle_write(&written, buf_span(&list), bucket.dir) > 0);
        xml_close(&written, LIFECYCLE_ROOT);
        CLAIM(lifecycle_parse(buf_span(&written), &bucket, &again, NULL) == S3_OK);
        CLAIM(span_eq(buf_span(&list), buf_span(&again)));
    }
    buf_fini(&list);
    buf_fini(&written);
    buf_fini(&again);
}

/* Whatever is stored, the parts lie end to end and make up the object. */
static void try_table(struct span stored)
{
    const struct integrity integrity = {.checksum.algorithm = ALGORITHM_CRC32, .n_parts = 3};
    struct record rec = {.size = 12};
    struct part_table table;
    struct buf attrs = {0};
    uint64_t end = 0;

    CLAIM(xattr_set(&attrs, PARTS_ATTR, stored) == 0);
    rec.attrs = buf_span(&attrs);
    table = part_table_of(&rec, &integrity);
    for (unsigned number = 1; number <= table.n; number++) {
        struct part part = part_table_at(&table, number);

        CLAIM(part.offset == end);
        end += part.size;
    }
    CLAIM(end == rec.size);
    buf_fini(&attrs);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const tries[])(struct span) = {try_keys,    try_parts,    try_chunks,
                                                 try_forgery, try_escaping, try_cors,
                                                 try_table,   try_lifecycle};
    struct input in = {data, size};
    unsigned what = input_pick(&in, sizeof(tries) / sizeof(tries[0]));

    tries[what](input_rest(&in));
    return 0;
}
