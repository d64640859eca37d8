/* token.h - bearer tokens and S3 credentials: their text and their hashes. */
#ifndef KVFS_COMMON_BASE_TOKEN_H
#define KVFS_COMMON_BASE_TOKEN_H

#include "common/base/buf.h"
#include "common/base/err.h"

#define TOKEN_TEXT_SIZE 70 /* of a generated token: "kvfs_", 64 hex digits, NUL */
#define TOKEN_NAME_MAX 64U
#define TOKEN_HASH_LEN 32       /* SHA-256; tokens are random, so it needs no salt */
#define TOKEN_HASH_TEXT_SIZE 65 /* hex digits and NUL */
#define ACCESS_KEY_SIZE 21      /* of an S3 access key: "KV", 18 hex digits, NUL */
#define SECRET_KEY_LEN 40U      /* of its secret, in hex digits */
#define SECRET_KEY_LEN_MIN 8U   /* of a secret that a user has chosen */
#define SECRET_KEY_SIZE 129     /* of the longest, with its NUL */

/* These four return 0, or -EIO if GnuTLS fails. */
int token_generate(char out[TOKEN_TEXT_SIZE]);
int token_generate_s3(char access_key[ACCESS_KEY_SIZE], char secret[SECRET_KEY_SIZE]);
/* An access key is public, so no bearer token has this hash: it covers the NUL. */
int token_hash_access_key(const char *access_key, uint8_t out[TOKEN_HASH_LEN]);
int token_hash(struct span token, uint8_t out[TOKEN_HASH_LEN]);

#endif
