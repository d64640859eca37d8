/* sigv4_verify.c - computes the signatures of a request and of its chunks. */
#include "node/s3/protocol/signature.h"

#include <ctype.h>
#include <gnutls/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/text.h"
#include "common/base/token.h"

#define HEX_SIZE (2 * SHA256_LEN + 1)
#define CANONICAL_LEN_USUAL 1024u

/* --- the canonical request -------------------------------------------------------------------- */

static int compare_strings(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Sorts the encoded parameters by name. Each is NAME, a NUL, VALUE and a NUL until then. */
static void add_query(struct buf *out, const struct fields *query)
{
    const char *names[QUERY_FIELDS_MAX];
    struct buf encoded = {0};
    size_t n = 0;

    for (size_t i = 0; i < fields_count(query); i++) {
        const struct field *f = fields_at(query, i);

        if (strcmp(f->name, "X-Amz-Signature") == 0)
            continue;
        text_uri_encode(&encoded, span_str(f->name), SLASHES_ENCODED);
        buf_u8(&encoded, 0);
        text_uri_encode(&encoded, span_str(f->value), SLASHES_ENCODED);
        buf_u8(&encoded, 0);
    }
    for (struct span rest = buf_span(&encoded); encoded.err == 0 && rest.len > 0;) {
        names[n++] = (const char *)text_until(&rest, '\0').data;
        (void)text_until(&rest, '\0');
    }
    qsort(names, n, sizeof(names[0]), compare_strings);
    for (size_t i = 0; i < n; i++)
        buf_addf(out, "%s%s=%s", i > 0 ? "&" : "", names[i], names[i] + strlen(names[i]) + 1);
    if (encoded.err < 0)
        out->err = encoded.err;
    buf_fini(&encoded);
}

/* Appends the value with each run of blanks as one space. */
static void add_words(struct buf *out, const char *value)
{
    for (value += strspn(value, " \t"); *value != '\0';) {
        size_t len = strcspn(value, " \t");

        buf_add(out, value, len);
        value += len + strspn(value + len, " \t");
        if (*value != '\0')
            buf_u8(out, ' ');
    }
}

static void add_header(struct buf *out, const struct fields *headers, struct span name)
{
    buf_add_span(out, name);
    buf_u8(out, ':');
    for (size_t i = 0, n = 0; i < fields_count(headers); i++) {
        if (!text_is(name, fields_at(headers, i)->name))
            continue;
        if (n++ > 0)
            buf_u8(out, ',');
        add_words(out, fields_at(headers, i)->value);
    }
    buf_u8(out, '\n');
}

static void add_request(struct buf *out, const struct signature *s, const struct signed_request *rq)
{
    (void)buf_reserve(out, CANONICAL_LEN_USUAL);
    buf_add_str(out, rq->method);
    buf_u8(out, '\n');
    text_uri_encode(out, rq->path, SLASHES_KEPT);
    buf_u8(out, '\n');
    add_query(out, rq->query);
    buf_u8(out, '\n');
    for (struct span names = s->signed_headers; names.len > 0;)
        add_header(out, rq->headers, text_until(&names, ';'));
    buf_u8(out, '\n');
    buf_add_span(out, s->signed_headers);
    buf_u8(out, '\n');
    buf_add_str(out, rq->payload_hash);
}

/* Repeated names would multiply the length of the canonical request. */
static bool names_ascend(struct span names)
{
    for (struct span last = {0}; names.len > 0;) {
        struct span name = text_until(&names, ';');

        for (size_t i = 0; i < name.len; i++)
            if (isupper(name.data[i]))
                return false;
        if (span_cmp(last, name) >= 0)
            return false;
        last = name;
    }
    return true;
}

static bool is_signed(const struct signature *s, const char *header)
{
    for (struct span names = s->signed_headers; names.len > 0;)
        if (text_is(text_until(&names, ';'), header))
            return true;
    return false;
}

/* An added x-amz-copy-source would let the holder of a presigned PUT read any key of its signer. */
static const char *find_unsigned(const struct signature *s, const struct fields *headers)
{
    for (size_t i = 0; i < fields_count(headers); i++) {
        const struct field *f = fields_at(headers, i);

        if (field_is_amz(f) && !is_signed(s, f->name) &&
            !text_is(span_str(f->name), "x-amz-content-sha256"))
            return f->name;
    }
    return is_signed(s, "host") ? NULL : "Host";
}

/* --- signatures ------------------------------------------------------------------------------- */

static bool hmac(struct span key, struct span text, uint8_t out[SHA256_LEN])
{
    return gnutls_hmac_fast(GNUTLS_MAC_SHA256, key.data, key.len, text.data, text.len, out) == 0;
}

/* A client's requests share their key for a day, and deriving it costs more than all the rest. */
static bool derive_key(const char *secret, struct span scope, uint8_t out[SHA256_LEN])
{
    static thread_local struct {
        char input[sizeof("AWS4/") + SECRET_KEY_SIZE + SIGV4_REGION_MAX + 32];
        uint8_t key[SHA256_LEN];
    } last;
    char input[sizeof(last.input)] = {0};
    int len = snprintf(input, sizeof(input), "AWS4%s/%.*s", secret, (int)scope.len,
                       (const char *)scope.data);
    struct span key = span_of(input, strlen("AWS4") + strlen(secret));

    if ((size_t)len >= sizeof(input))
        return false;
    if (gnutls_memcmp(input, last.input, sizeof(input)) != 0) {
        for (; scope.len > 0; key = span_of(out, SHA256_LEN))
            if (!hmac(key, text_until(&scope, '/'), out))
                return false;
        memcpy(last.input, input, sizeof(input));
        memcpy(last.key, out, SHA256_LEN);
    }
    memcpy(out, last.key, SHA256_LEN);
    return true;
}

/* Checks the signature of a text that has these lines around the chain's context, and a hash. */
static bool extend(struct sigv4_chain *c, const char *kind, const char *lines,
                   const uint8_t sha256[SHA256_LEN], const uint8_t signature[SHA256_LEN])
{
    char hash[HEX_SIZE], text[sizeof(c->context) + 4UL * HEX_SIZE];

    text_hex(span_of(sha256, SHA256_LEN), hash);
    (void)snprintf(text, sizeof(text), "AWS4-HMAC-SHA256%s\n%s%s%s", kind, c->context, lines, hash);
    return hmac(span_of(c->key, SHA256_LEN), span_str(text), c->previous) &&
           gnutls_memcmp(c->previous, signature, SHA256_LEN) == 0;
}

enum s3_code sigv4_verify(const struct signature *s, const struct signed_request *rq,
                          const char *secret, struct sigv4_chain *out, struct err *why)
{
    const char *omitted = find_unsigned(s, rq->headers);
    struct buf canonical = {0};
    uint8_t hash[SHA256_LEN];
    bool hashed;

    if (omitted != NULL)
        return err_set(why, S3_ACCESS_DENIED, "the header %.100s must be signed", omitted);
    if (!names_ascend(s->signed_headers))
        return err_set(why, S3_SIGNATURE_DOES_NOT_MATCH,
                       "SignedHeaders must be sorted, and in lower case");
    add_request(&canonical, s, rq);
    hashed = canonical.err == 0 &&
             gnutls_hash_fast(GNUTLS_DIG_SHA256, canonical.data, canonical.len, hash) == 0;
    buf_fini(&canonical);
    if (!hashed || !derive_key(secret, s->scope, out->key))
        return s3_no_memory(why);
    (void)snprintf(out->context, sizeof(out->context), "%s\n%.*s\n", s->timestamp,
                   (int)s->scope.len, (const char *)s->scope.data);
    if (extend(out, "", "", hash, s->signature))
        return S3_OK;
    return err_set(why, S3_SIGNATURE_DOES_NOT_MATCH, SIGNATURE_WRONG_TEXT);
}

bool sigv4_signs(const struct signature *s, struct span text, const char *secret)
{
    uint8_t key[SHA256_LEN], right[SHA256_LEN];

    return derive_key(secret, s->scope, key) && hmac(span_of(key, SHA256_LEN), text, right) &&
           gnutls_memcmp(right, s->signature, SHA256_LEN) == 0;
}

bool sigv4_verify_next(struct sigv4_chain *c, enum sigv4_link link, const struct digest *sha256,
                       const uint8_t signature[SHA256_LEN])
{
    char previous[HEX_SIZE], lines[2 * HEX_SIZE + 1];

    text_hex(span_of(c->previous, SHA256_LEN), previous);
    (void)snprintf(lines, sizeof(lines), "%s\n%s", previous,
                   link == SIGV4_CHUNK ? SIGV4_EMPTY_SHA256 "\n" : "");
    return extend(c, link == SIGV4_CHUNK ? "-PAYLOAD" : "-TRAILER", lines, sha256->bytes,
                  signature);
}
