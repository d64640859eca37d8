#include "bench/sign.h"

#include <err.h>
#include <gnutls/crypto.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define SIGNED_HEADERS "host;x-amz-content-sha256;x-amz-date"

enum { HASH_LEN = 32, HEX_CAP = 2 * HASH_LEN + 1, TEXT_CAP = 512 };

static const char *access_key;
static char timestamp[sizeof "20130524T000000Z"], scope[64];
static uint8_t signing_key[HASH_LEN];

static void hmac(const void *key, size_t key_len, const char *text, uint8_t out[HASH_LEN])
{
    if (gnutls_hmac_fast(GNUTLS_MAC_SHA256, key, key_len, text, strlen(text), out) < 0)
        errx(1, "cannot sign");
}

static void to_hex(const uint8_t hash[HASH_LEN], char out[HEX_CAP])
{
    for (size_t i = 0; i < HEX_CAP - 1; i++)
        out[i] = "0123456789abcdef"[i % 2 ? hash[i / 2] & 15 : hash[i / 2] >> 4];
    out[HEX_CAP - 1] = '\0';
}

static void sha256_hex(const char *text, char out[HEX_CAP])
{
    uint8_t hash[HASH_LEN];

    if (gnutls_hash_fast(GNUTLS_DIG_SHA256, text, strlen(text), hash) < 0)
        errx(1, "cannot hash");
    to_hex(hash, out);
}

void sign_setup(void)
{
    const char *secret = getenv("KVBENCH_S3_SECRET");
    char key[TEXT_CAP], date[sizeof "20130524"];
    time_t now = time(NULL);
    struct tm tm;

    access_key = getenv("KVBENCH_S3_KEY");
    if (access_key == NULL || secret == NULL)
        errx(2, "KVBENCH_S3_KEY and KVBENCH_S3_SECRET are not set");
    (void)strftime(timestamp, sizeof timestamp, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &tm));
    (void)snprintf(date, sizeof date, "%.8s", timestamp);
    (void)snprintf(scope, sizeof scope, "%s/us-east-1/s3/aws4_request", date);
    (void)snprintf(key, sizeof key, "AWS4%s", secret);
    hmac(key, strlen(key), date, signing_key);
    hmac(signing_key, HASH_LEN, "us-east-1", signing_key);
    hmac(signing_key, HASH_LEN, "s3", signing_key);
    hmac(signing_key, HASH_LEN, "aws4_request", signing_key);
}

void sign_request(const char *method, const char *path, const char *content,
                  char out[SIGN_HEADERS_CAP])
{
    char content_hash[HEX_CAP], hex[HEX_CAP], text[TEXT_CAP];
    uint8_t signature[HASH_LEN];

    sha256_hex(content, content_hash);
    (void)snprintf(text, sizeof text,
                   "%s\n%s\n\nhost:localhost\nx-amz-content-sha256:%s\nx-amz-date:%s\n\n%s\n%s",
                   method, path, content_hash, timestamp, SIGNED_HEADERS, content_hash);
    sha256_hex(text, hex);
    (void)snprintf(text, sizeof text, "AWS4-HMAC-SHA256\n%s\n%s\n%s", timestamp, scope, hex);
    hmac(signing_key, HASH_LEN, text, signature);
    to_hex(signature, hex);
    (void)snprintf(out, SIGN_HEADERS_CAP,
                   "x-amz-content-sha256: %s\r\nx-amz-date: %s\r\nAuthorization: AWS4-HMAC-SHA256 "
                   "Credential=%s/%s, SignedHeaders=" SIGNED_HEADERS ", Signature=%s\r\n",
                   content_hash, timestamp, access_key, scope, hex);
}
