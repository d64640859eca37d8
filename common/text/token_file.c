/* token_file.c - splits a file into tokens, and says why a line is none. */
#include "common/text/token_file.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"
#include "common/base/token.h"
#include "common/text/saved.h"

#define TOKEN_LEN_MIN 32U
#define TOKEN_LEN_MAX 256U
#define FILE_LEN_MAX 4096U
#define GENERATED_START "kvfs_"

struct span token_next_line(struct span *text)
{
    struct span line = {0};

    for (; text->len > 0; text->data++, text->len--) {
        if (text->data[0] != '\n' && text->data[0] != '\r')
            line = span_of(text->data - line.len, line.len + 1);
        else if (line.len > 0)
            break;
    }
    return line;
}

/* Returns how many of the first characters are those of RFC 6750, section 2.1. */
static size_t n_valid(struct span s)
{
    size_t n = 0;

    while (n < s.len && (isalnum(s.data[n]) || (s.data[n] != 0 && strchr("-._~+/=", s.data[n]))))
        n++;
    return n;
}

static bool is_token(struct span s)
{
    return n_valid(s) == s.len && s.len >= TOKEN_LEN_MIN && s.len <= TOKEN_LEN_MAX;
}

bool token_file_is_valid(struct span text)
{
    bool fits = text.len <= FILE_LEN_MAX;
    struct span line = token_next_line(&text);

    do {
        if (!is_token(line))
            return false;
        line = token_next_line(&text);
    } while (line.len > 0);
    return fits;
}

/* Base64 has '=' only at its end. A token of the user's own may have it anywhere. */
static bool is_assignment(struct span line)
{
    struct span value = line, name = saved_trim(text_until(&value, '='));
    size_t len = strlen("token");

    return value.len >= TOKEN_LEN_MIN &&
           ((name.len >= len && text_is(text_from(name, name.len - len), "token")) ||
            span_has_prefix(value, span_str(GENERATED_START)));
}

static bool is_hex(struct span text)
{
    while (text.len > 0 && isxdigit(text.data[0]))
        text = text_from(text, 1);
    return text.len == 0;
}

/* True if the following lines complete a generated token, or 64 hex digits, that begins so. */
static bool is_wrapped(struct span first, struct span following)
{
    size_t start = span_has_prefix(first, span_str(GENERATED_START)) ? strlen(GENERATED_START) : 0;
    size_t n_digits = first.len - start, wanted = TOKEN_HASH_TEXT_SIZE - 1;
    struct span piece = text_from(first, start);

    if (n_digits >= wanted || (start == 0 && n_digits == wanted / 2)) /* that may be two tokens */
        return false;
    while (n_digits < wanted && following.len > 0 && is_hex(piece)) {
        piece = saved_trim(token_next_line(&following));
        n_digits += piece.len;
    }
    return n_digits == wanted && is_hex(piece);
}

/* Never quotes the token. start: of its line. */
static int check_token(struct span token, const uint8_t *start, struct err *err)
{
    size_t at = n_valid(token), column = (size_t)(token.data - start) + at + 1;
    uint8_t c = at < token.len ? token.data[at] : 0;

    if (span_has_prefix(token, span_str("AWS_ACCESS_KEY_ID=")))
        return err_set(err, -EINVAL, "these are S3 credentials; create a token without --s3");
    if (span_has_prefix(token, span_str("Bearer ")))
        return err_set(err, -EINVAL, "remove the word Bearer before the token");
    if (is_assignment(token))
        return err_set(err, -EINVAL, "remove the name and the = before the token");
    if (at < token.len && (c == '#' || c == '"' || c == '\''))
        return err_set(err, -EINVAL, "column %zu: %s are not allowed", column,
                       c == '#' ? "comments" : "quotes");
    if (at < token.len && isgraph(c))
        return err_set(err, -EINVAL, "column %zu: a token cannot contain '%c'", column, c);
    if (at < token.len)
        return err_set(err, -EINVAL, "column %zu: a token cannot contain %s", column,
                       isblank(c) ? "a space; write one token per line"
                       : c > 0x7f ? "a character that is not ASCII"
                                  : "a control character");
    if (!is_token(token))
        return err_set(err, -EINVAL, "the token has %zu characters, but needs %u to %u", token.len,
                       TOKEN_LEN_MIN, TOKEN_LEN_MAX);
    return 0;
}

int token_file_parse(struct span text, struct buf *out, struct err *err)
{
    const struct span all = text;
    size_t len_before = out->len;

    if (saved_check_encoding(text, err) < 0)
        return -EINVAL;
    if (text.len > FILE_LEN_MAX)
        return err_set(err, -EINVAL, "it has over %u bytes", FILE_LEN_MAX);
    for (unsigned number = 1; text.len > 0; number++) {
        struct span ended = saved_without_bom(text_until(&text, '\n'));

        while (ended.len > 0) { /* a CR alone ends a token too */
            struct span line = text_until(&ended, '\r'), token = saved_trim(line);

            if (token.len == 0)
                continue;
            if (is_wrapped(token, text_from(all, (size_t)(line.data - all.data) + line.len)))
                return err_set(err, -EINVAL, "line %u: the token is wrapped; join its lines",
                               number);
            if (check_token(token, line.data, err) < 0)
                return err_wrap(err, -EINVAL, "line %u", number);
            buf_addf(out, "%.*s\n", (int)token.len, (const char *)token.data);
        }
    }
    if (out->err < 0)
        return err_set(err, out->err, "out of memory");
    return out->len > len_before ? 0 : err_set(err, -EINVAL, "it is empty");
}

int token_file_read(const char *path, struct buf *out, struct err *err)
{
    uint8_t text[FILE_LEN_MAX + 1];
    FILE *file = fopen(path, "re");
    size_t len = file != NULL ? fread(text, 1, sizeof(text), file) : 0;
    int ret = file == NULL || ferror(file) ? -errno : 0;

    if (file != NULL)
        (void)fclose(file);
    if (ret < 0)
        return err_set(err, ret, "token file %s: %s", path, strerror(-ret));
    ret = token_file_parse(span_of(text, len), out, err);
    return ret < 0 ? err_wrap(err, ret, "token file %s", path) : 0;
}
