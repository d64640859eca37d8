/* chunked.c - the aws-chunked decoder: alternates between lines and data. */
#include "node/s3/protocol/chunked.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"

#define SIZE_DIGITS_MAX 16u

int chunked_init(struct chunked *c, struct sigv4_chain *chain)
{
    *c = (struct chunked){.chain = chain};
    return hasher_init(&c->sha256, chain != NULL ? ALGORITHM_SHA256 : ALGORITHM_NONE);
}

void chunked_fini(struct chunked *c)
{
    hasher_fini(&c->sha256);
}

static enum s3_code malformed(struct err *why, const char *what)
{
    return err_set(why, S3_INVALID_REQUEST, "aws-chunked body: %s", what);
}

static enum s3_code verify(struct chunked *c, enum sigv4_link link, struct err *why)
{
    struct digest hash = hasher_take(&c->sha256);

    if (c->chain == NULL || sigv4_verify_next(c->chain, link, &hash, c->signature))
        return S3_OK;
    return err_set(why, S3_SIGNATURE_DOES_NOT_MATCH, "the signature of %s is wrong",
                   link == SIGV4_CHUNK ? "a chunk" : "the trailer");
}

static enum s3_code take_size(struct chunked *c, struct span line, struct err *why)
{
    struct span digits = text_until(&line, ';'), name = text_until(&line, '=');
    char text[SIZE_DIGITS_MAX + 1] = "";

    for (size_t i = 0; i < min_u64(digits.len, SIZE_DIGITS_MAX) && isxdigit(digits.data[i]); i++)
        text[i] = (char)digits.data[i];
    if (digits.len == 0 || strlen(text) != digits.len)
        return malformed(why, "a chunk's size is not a hex number");
    if (c->chain != NULL &&
        !(text_is(name, "chunk-signature") && text_unhex(line, c->signature, SHA256_LEN)))
        return malformed(why, "a chunk has no signature");
    c->left = strtoull(text, NULL, 16);
    c->state = c->left > 0 ? CHUNKED_DATA : CHUNKED_TRAILER;
    return c->left > 0 ? S3_OK : verify(c, SIGV4_CHUNK, why);
}

/* Clients differ in where they put empty lines. */
static enum s3_code take_trailer(struct chunked *c, struct span line, struct err *why)
{
    struct span value = line, name = text_until(&value, ':');
    enum algorithm algorithm = algorithm_find(name);

    if (++c->n_trailer_lines > CHUNKED_TRAILER_LINES_MAX)
        return malformed(why, "the trailer is too long");
    if (line.len == 0)
        return S3_OK;
    if (text_is(name, "x-amz-trailer-signature")) {
        if (!text_unhex(text_trim(value), c->signature, SHA256_LEN))
            return malformed(why, "the trailer's signature is not 64 hex digits");
        c->checksum_is_signed = c->checksum.algorithm != ALGORITHM_NONE;
        return verify(c, SIGV4_TRAILER, why);
    }
    if (algorithm == ALGORITHM_NONE || c->checksum.algorithm != ALGORITHM_NONE)
        return malformed(why, "the trailer may hold only one checksum");
    if (!digest_parse(algorithm, text_trim(value), &c->checksum))
        return err_set(why, S3_BAD_DIGEST, "the trailer's %s is not valid",
                       algorithm_info(algorithm)->header);
    hasher_add(&c->sha256, line);
    hasher_add(&c->sha256, span_str("\n"));
    return S3_OK;
}

static enum s3_code take_line(struct chunked *c, struct err *why)
{
    struct span line = span_of(c->line, c->line_len);

    c->line_len = 0;
    if (line.len > 0 && line.data[line.len - 1] == '\r')
        line.len--;
    if (c->state == CHUNKED_SIZE)
        return take_size(c, line, why);
    if (c->state == CHUNKED_TRAILER)
        return take_trailer(c, line, why);
    c->state = CHUNKED_SIZE;
    return line.len > 0 ? malformed(why, "a chunk is longer than its size")
                        : verify(c, SIGV4_CHUNK, why);
}

static void take_data(struct chunked *c, struct span data, struct buf *out)
{
    hasher_add(&c->sha256, data);
    buf_add_span(out, data);
    c->left -= data.len;
    if (c->left == 0)
        c->state = CHUNKED_DATA_END;
}

enum s3_code chunked_add(struct chunked *c, struct span bytes, struct buf *out, struct err *why)
{
    enum s3_code code = S3_OK;

    while (bytes.len > 0 && code == S3_OK) {
        size_t n = c->state == CHUNKED_DATA ? min_u64(c->left, bytes.len) : 1;

        if (c->state == CHUNKED_DATA)
            take_data(c, span_of(bytes.data, n), out);
        else if (bytes.data[0] == '\n')
            code = take_line(c, why);
        else if (c->line_len < CHUNKED_LINE_MAX)
            c->line[c->line_len++] = (char)bytes.data[0];
        else
            code = malformed(why, "a line is too long");
        bytes = text_from(bytes, n);
    }
    return code == S3_OK && out->err < 0 ? s3_no_memory(why) : code;
}

enum s3_code chunked_end(struct chunked *c, struct err *why)
{
    if (c->state != CHUNKED_TRAILER || c->line_len > 0)
        return err_set(why, S3_INCOMPLETE_BODY, "the aws-chunked body ends early");
    if (c->chain != NULL && c->checksum.algorithm != ALGORITHM_NONE && !c->checksum_is_signed)
        return err_set(why, S3_SIGNATURE_DOES_NOT_MATCH, "the trailer has no signature");
    return S3_OK;
}
