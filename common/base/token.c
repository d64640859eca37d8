/* token.c - makes and hashes bearer tokens. */
#include "common/base/token.h"

#include <ctype.h>
#include <errno.h>
#include <gnutls/crypto.h>
#include <stdio.h>
#include <string.h>

#include "common/base/text.h"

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
    (void)snprintf(access_key, ACCESS_KEY_SIZE, "KV%.18s", digits + SECRET_KEY_LEN + 1);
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
