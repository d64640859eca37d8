/* sigv4.h - AWS Signature Version 4, in a header or in the query of a presigned URL. Pure. */
#ifndef KVFS_NODE_S3_PROTOCOL_SIGV4_H
#define KVFS_NODE_S3_PROTOCOL_SIGV4_H

#include "node/s3/protocol/digest.h"
#include "node/s3/protocol/fields.h"

#define SIGV4_ACCESS_KEY_MAX 128u
#define SIGV4_REGION_MAX 64u
#define SIGV4_SIGNED_HEADERS_MAX 4096u /* bytes of the list of their names */
#define SIGV4_EXPIRES_MAX_S 604800u
#define SIGV4_SKEW_MAX_S 900
#define SIGV4_EMPTY_SHA256 "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
#define SIGV4_UNSIGNED "UNSIGNED-PAYLOAD"
/* The query parameters that belong to a signature, of version 4 or 2. */
#define SIGV4_PARAMS                                                                               \
    "X-Amz-Algorithm X-Amz-Credential X-Amz-Date X-Amz-Expires X-Amz-SignedHeaders "               \
    "X-Amz-Signature AWSAccessKeyId Expires Signature"

enum sigv4_place { SIGV4_ABSENT, SIGV4_IN_HEADER, SIGV4_IN_QUERY };

/* What a request claims. The spans borrow from its fields. */
struct sigv4 {
    enum sigv4_place place;
    char access_key[SIGV4_ACCESS_KEY_MAX + 1];
    struct span scope; /* DATE/REGION/s3/aws4_request */
    struct span signed_headers;
    uint8_t signature[SHA256_LEN];
    char timestamp[sizeof("20130524T000000Z")];
    int64_t time_s, expires_s; /* the latter: how long a presigned URL lasts */
};

/* The parts of a request that a signature covers; borrowed. */
struct sigv4_request {
    const char *method;
    struct span path; /* decoded */
    const struct fields *query, *headers;
    const char *payload_hash; /* the value of x-amz-content-sha256, or what stands for it */
};

/* Sets out->place even if it fails. A request without a signature is S3_OK. */
enum s3_code sigv4_parse(const struct fields *headers, const struct fields *query,
                         struct sigv4 *out, struct err *why);
enum s3_code sigv4_check_time(const struct sigv4 *s, int64_t now_s, struct err *why);

/* Verifies the signatures within a body, each of which covers the one before. */
struct sigv4_chain {
    uint8_t key[SHA256_LEN], previous[SHA256_LEN];
    char context[SIGV4_REGION_MAX + 48]; /* the lines with the timestamp and the scope */
};

/* Also requires that Host and all x-amz-* headers are signed. On success sets *out. */
enum s3_code sigv4_verify(const struct sigv4 *s, const struct sigv4_request *rq, const char *secret,
                          struct sigv4_chain *out, struct err *why);
enum sigv4_link { SIGV4_CHUNK, SIGV4_TRAILER };
bool sigv4_verify_next(struct sigv4_chain *c, enum sigv4_link link, const struct digest *sha256,
                       const uint8_t signature[SHA256_LEN]);

#endif
