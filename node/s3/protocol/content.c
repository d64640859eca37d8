/* content.c - the length, Content-MD5, x-amz-content-sha256 and checksum of a body. */
#include "node/s3/protocol/content.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/text.h"

enum s3_code content_algorithm(const struct fields *headers, const char *name, enum algorithm *out,
                               struct err *why)
{
    const char *value = fields_get(headers, name);

    if (value == NULL)
        return S3_OK;
    *out = algorithm_find(span_str(value));
    if (*out != ALGORITHM_NONE)
        return S3_OK;
    return err_set(why, S3_NOT_IMPLEMENTED,
                   "%s: %.100s: the checksums are CRC32, CRC32C, CRC64NVME, SHA1 and SHA256", name,
                   value);
}

static enum s3_code begin_chunks(struct content *c, const struct fields *headers,
                                 struct sigv4_chain *chain, struct err *why)
{
    if (!text_number(fields_span(headers, "x-amz-decoded-content-length"), INT64_MAX, &c->length)) {
        if (fields_get(headers, "x-amz-decoded-content-length") != NULL)
            return err_set(why, S3_INVALID_ARGUMENT, "x-amz-decoded-content-length is no number");
        c->length = CONTENT_LENGTH_UNKNOWN;
    }
    c->chunked = malloc(sizeof(*c->chunked));
    return c->chunked != NULL && chunked_init(c->chunked, chain) == 0 ? S3_OK : s3_no_memory(why);
}

/* A client that does not sign has only these headers to tell. */
static bool announces_chunks(const struct fields *headers)
{
    return fields_get(headers, "x-amz-decoded-content-length") != NULL ||
           fields_get(headers, "x-amz-trailer") != NULL;
}

/* x-amz-content-sha256 is a hash, or tells how the body is encoded. */
static enum s3_code take_encoding(struct content *c, const struct content_opts *o, struct err *why)
{
    const char *value = fields_get(o->headers, "x-amz-content-sha256");

    if (value == NULL || strcmp(value, SIGV4_UNSIGNED) == 0)
        return announces_chunks(o->headers) ? begin_chunks(c, o->headers, NULL, why) : S3_OK;
    if (o->body_length == 0 && strcmp(value, SIGV4_EMPTY_SHA256) == 0)
        return S3_OK;
    if (strcmp(value, "STREAMING-UNSIGNED-PAYLOAD-TRAILER") == 0)
        return begin_chunks(c, o->headers, NULL, why);
    if (strcmp(value, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD") == 0 ||
        strcmp(value, "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER") == 0)
        return begin_chunks(c, o->headers, o->chain, why);
    if (!text_unhex(span_str(value), c->promised[SUM_SHA256].bytes, SHA256_LEN))
        return err_set(why, S3_INVALID_ARGUMENT, "x-amz-content-sha256: %.100s is not supported",
                       value);
    c->promised[SUM_SHA256].algorithm = ALGORITHM_SHA256;
    return S3_OK;
}

/* Notes one more place that names the checksum. False: it names another. */
static bool agree(enum algorithm *algorithm, enum algorithm named)
{
    if (*algorithm == ALGORITHM_NONE)
        *algorithm = named;
    return named == ALGORITHM_NONE || named == *algorithm;
}

static enum s3_code take_checksum(struct content *c, const struct fields *headers,
                                  enum algorithm *algorithm, struct err *why)
{
    enum algorithm trailing = ALGORITHM_NONE, declared = ALGORITHM_NONE;
    enum s3_code code = content_algorithm(headers, "x-amz-trailer", &trailing, why);
    bool agrees = true;

    if (code == S3_OK)
        code = content_algorithm(headers, "x-amz-sdk-checksum-algorithm", &declared, why);
    if (code != S3_OK)
        return code;
    for (enum algorithm a = ALGORITHM_NONE + 1; a < ALGORITHM_MD5; a++) {
        const char *header = algorithm_info(a)->header, *value = fields_get(headers, header);

        if (value == NULL)
            continue;
        if (!digest_parse(a, span_str(value), &c->promised[SUM_CHECKSUM]))
            return err_set(why, S3_BAD_DIGEST, "%s is not valid", header);
        agrees &= agree(algorithm, a);
    }
    if (!agrees || !agree(algorithm, trailing) || !agree(algorithm, declared))
        return err_set(why, S3_INVALID_REQUEST, "expected only a checksum of the type %s",
                       algorithm_info(*algorithm)->name);
    c->has_trailer = trailing != ALGORITHM_NONE;
    if (c->has_trailer && c->chunked == NULL)
        return err_set(why, S3_INVALID_REQUEST, "x-amz-trailer needs an aws-chunked body");
    return S3_OK;
}

enum s3_code content_begin(struct content *c, const struct content_opts *opts, struct err *why)
{
    const char *md5 = fields_get(opts->headers, "Content-MD5");
    enum algorithm algorithms[N_SUMS] = {[SUM_CHECKSUM] = opts->algorithm};
    enum s3_code code;

    c->length = opts->body_length;
    if (md5 != NULL && !digest_parse(ALGORITHM_MD5, span_str(md5), &c->promised[SUM_MD5]))
        return err_set(why, S3_INVALID_DIGEST, "Content-MD5 is not the base64 of 16 bytes");
    code = take_encoding(c, opts, why);
    if (code == S3_OK && !opts->ignores_checksum)
        code = take_checksum(c, opts->headers, &algorithms[SUM_CHECKSUM], why);
    algorithms[SUM_MD5] = opts->wants_md5 ? ALGORITHM_MD5 : c->promised[SUM_MD5].algorithm;
    algorithms[SUM_SHA256] = c->promised[SUM_SHA256].algorithm;
    for (unsigned i = 0; i < N_SUMS && code == S3_OK; i++)
        if (hasher_init(&c->hashers[i], algorithms[i]) < 0)
            code = err_set(why, S3_INTERNAL_ERROR, "GnuTLS cannot compute %s",
                           algorithm_info(algorithms[i])->name);
    return code;
}

enum s3_code content_add(struct content *c, struct span *piece, struct err *why)
{
    if (c->chunked != NULL) {
        enum s3_code code;

        buf_clear(&c->decoded);
        code = chunked_add(c->chunked, *piece, &c->decoded, why);
        if (code != S3_OK)
            return code;
        *piece = buf_span(&c->decoded);
    }
    c->received += piece->len;
    if (c->received > c->length)
        return err_set(why, S3_INCOMPLETE_BODY, "the body has more than its %" PRIu64 " bytes",
                       c->length);
    for (unsigned i = 0; i < N_SUMS; i++)
        hasher_add(&c->hashers[i], *piece);
    return S3_OK;
}

static bool contradicts(const struct digest *promised, const struct digest *found)
{
    return promised->algorithm != ALGORITHM_NONE && !digest_eq(promised, found);
}

enum s3_code content_end(struct content *c, struct err *why)
{
    const struct digest none = {0}, *trailing = c->chunked != NULL ? &c->chunked->checksum : &none;
    enum s3_code code = c->chunked != NULL ? chunked_end(c->chunked, why) : S3_OK;

    if (code != S3_OK)
        return code;
    if (c->length != CONTENT_LENGTH_UNKNOWN && c->received < c->length)
        return err_set(why, S3_INCOMPLETE_BODY, "the body has %" PRIu64 " of its %" PRIu64 " bytes",
                       c->received, c->length);
    if (c->has_trailer != (trailing->algorithm != ALGORITHM_NONE))
        return err_set(why, S3_INVALID_REQUEST, "the trailer is not as x-amz-trailer announced");
    for (unsigned i = 0; i < N_SUMS; i++)
        c->sums[i] = hasher_take(&c->hashers[i]);
    if (contradicts(&c->promised[SUM_SHA256], &c->sums[SUM_SHA256]))
        return err_set(why, S3_CONTENT_SHA256_MISMATCH,
                       "x-amz-content-sha256 does not match the body");
    if (contradicts(&c->promised[SUM_MD5], &c->sums[SUM_MD5]))
        return err_set(why, S3_BAD_DIGEST, "Content-MD5 does not match the body");
    if (contradicts(&c->promised[SUM_CHECKSUM], &c->sums[SUM_CHECKSUM]) ||
        contradicts(trailing, &c->sums[SUM_CHECKSUM]))
        return err_set(why, S3_BAD_DIGEST, "%s does not match the body",
                       algorithm_info(c->sums[SUM_CHECKSUM].algorithm)->header);
    return S3_OK;
}

void content_fini(struct content *c)
{
    for (unsigned i = 0; i < N_SUMS; i++)
        hasher_fini(&c->hashers[i]);
    if (c->chunked != NULL)
        chunked_fini(c->chunked);
    free(c->chunked);
    buf_fini(&c->decoded);
}
