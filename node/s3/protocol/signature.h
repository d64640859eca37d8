/*
 * signature.h - AWS Signature Versions 4 and 2: in a header, in the query of a presigned URL, or in
 * a form. Pure.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_SIGNATURE_H
#define KVFS_NODE_S3_PROTOCOL_SIGNATURE_H

#include "node/s3/protocol/digest.h"
#include "node/s3/protocol/fields.h"

#define SIGNATURE_ACCESS_KEY_MAX 128u
#define SIGV4_REGION_MAX 64u
#define SIGV4_SIGNED_HEADERS_MAX 4096u /* bytes of the list of their names */
#define SIGV4_EXPIRES_MAX_S 604800u
#define SIGNATURE_SKEW_MAX_S 900
#define SIGV4_EMPTY_SHA256 "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"
#define SIGV4_UNSIGNED "UNSIGNED-PAYLOAD"
#define SIGNATURE_WRONG_TEXT                                                                       \
    "the signature is wrong: check the secret key, and that no proxy changes the path or the "     \
    "Host "                                                                                        \
    "header"
/* The query parameters that belong to a signature, of version 4 or 2. */
#define SIGNATURE_PARAMS                                                                           \
    "X-Amz-Algorithm X-Amz-Credential X-Amz-Date X-Amz-Expires X-Amz-SignedHeaders "               \
    "X-Amz-Signature AWSAccessKeyId Expires Signature"

enum signature_place {
    SIGNATURE_ABSENT,
    SIGNATURE_IN_HEADER,
    SIGNATURE_IN_QUERY,
    SIGNATURE_IN_FORM
};
enum signature_version { SIGNATURE_V4, SIGNATURE_V2 };

/* What a request claims. The spans borrow from its fields. */
struct signature {
    enum signature_place place;
    enum signature_version version;
    char access_key[SIGNATURE_ACCESS_KEY_MAX + 1];
    uint8_t signature[SHA256_LEN]; /* of version 2: a SHA-1 */
    int64_t time_s, until_s;       /* when it was made, if known; when a presigned URL ends */

    /* Only of version 4: */
    struct span scope; /* DATE/REGION/s3/aws4_request */
    struct span signed_headers;
    char timestamp[sizeof("20130524T000000Z")];
};

/* The parts of a request that a signature covers; borrowed. */
struct signed_request {
    const char *method;
    struct span path; /* decoded */
    const struct fields *query, *headers;
    const char *payload_hash; /* the value of x-amz-content-sha256, or what stands for it */
    /* Only for version 2: */
    struct span raw_path;    /* as sent */
    struct span host_bucket; /* the bucket, if the host names it */
};

/* Sets out->place even if it fails. A request without a signature is S3_OK. */
enum s3_code signature_parse(const struct fields *headers, const struct fields *query,
                             struct signature *out, struct err *why);
enum s3_code signature_parse_form(const struct fields *form, struct signature *out,
                                  struct err *why);
enum s3_code signature_check_time(const struct signature *s, int64_t now_s, struct err *why);

/* Verifies the signatures within a body, each of which covers the one before. */
struct sigv4_chain {
    uint8_t key[SHA256_LEN], previous[SHA256_LEN];
    char context[SIGV4_REGION_MAX + 48]; /* the lines with the timestamp and the scope */
};

/* Also requires that Host and all x-amz-* headers are signed. On success sets *out. */
enum s3_code sigv4_verify(const struct signature *s, const struct signed_request *rq,
                          const char *secret, struct sigv4_chain *out, struct err *why);
/* Also covers the x-amz-* parameters of the query, which count as headers. */
enum s3_code sigv2_verify(const struct signature *s, const struct signed_request *rq,
                          const char *secret, struct err *why);
/* True if s is the signature of just this text: the policy of a form. */
bool sigv4_signs(const struct signature *s, struct span text, const char *secret);
bool sigv2_signs(const struct signature *s, struct span text, const char *secret);

enum sigv4_link { SIGV4_CHUNK, SIGV4_TRAILER };
bool sigv4_verify_next(struct sigv4_chain *c, enum sigv4_link link, const struct digest *sha256,
                       const uint8_t signature[SHA256_LEN]);

#endif
