/* token.c - makes, hashes and reads bearer tokens. */
#include "common/base/token.h"

#include <ctype.h>
#include <errno.h>
#include <gnutls/crypto.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"

#define TOKEN_LEN_MIN 32U
#define TOKEN_LEN_MAX 256U
#define FILE_LEN_MAX 4096U

static int random_digits(char out[TOKEN_HASH_TEXT_SIZE])
{
    uint8_t secret[TOKEN_HASH_LEN];

    if (gnutls_rnd(GNUTLS_RND_KEY, secret, sizeof(secret)) < 0)
        return -EIO;
    text_hex(span_of(secret, sizeof(secret)), out);
    return 0;
}

int token_generate(char out[TOKEN_TEXT_SIZE])
{
    char digits[TOKEN_HASH_TEXT_SIZE];

    if (random_digits(digits) < 0)
        return -EIO;
    (void)snprintf(out, TOKEN_TEXT_SIZE, "kvfs_%s", digits);
    return 0;
}

int token_generate_s3(char access_key[ACCESS_KEY_SIZE], char secret[SECRET_KEY_SIZE])
{
    char digits[TOKEN_HASH_TEXT_SIZE];

    if (random_digits(digits) < 0)
        return -EIO;
    (void)snprintf(secret, SECRET_KEY_SIZE, "%.40s", digits);
    (void)snprintf(access_key, ACCESS_KEY_SIZE, "KV%.18s", digits + SECRET_KEY_SIZE);
    for (char *p = access_key; *p != '\0'; p++)
        *p = (char)toupper((unsigned char)*p);
    return 0;
}

int token_hash_access_key(const char *access_key, uint8_t out[TOKEN_HASH_LEN])
{
    return token_hash(span_of(access_key, strlen(access_key) + 1), out);
}

int token_hash(struct span token, uint8_t out[TOKEN_HASH_LEN])
{
    return gnutls_hash_fast(GNUTLS_DIG_SHA256, token.data, token.len, out) < 0 ? -EIO : 0;
}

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

/* The characters are those of RFC 6750, section 2.1. */
static bool is_token(struct span s)
{
    for (size_t i = 0; i < s.len; i++)
        if (!isalnum(s.data[i]) && (s.data[i] == 0 || strchr("-._~+/=", s.data[i]) == NULL))
            return false;
    return s.len >= TOKEN_LEN_MIN && s.len <= TOKEN_LEN_MAX;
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
    if (!token_file_is_valid(span_of(text, len)))
        return err_set(err, -EINVAL,
                       "token file %s: expected one token of %u to %u characters per line", path,
                       TOKEN_LEN_MIN, TOKEN_LEN_MAX);
    buf_add(out, text, len);
    return out->err < 0 ? err_set(err, out->err, "token file %s: out of memory", path) : 0;
}
