/*
 * error.h - S3's error codes, and the responses that carry them.
 *
 * An errno cannot tell these apart, so the functions of node/s3 that check a request return an
 * enum s3_code, and explain it in a struct err.
 */
#ifndef KVFS_NODE_S3_PROTOCOL_ERROR_H
#define KVFS_NODE_S3_PROTOCOL_ERROR_H

#include "common/base/err.h"
#include "node/http/response.h"

enum s3_code {
    S3_OK,
    S3_ACCESS_DENIED,
    S3_ACCESS_FORBIDDEN,
    S3_AUTHORIZATION_HEADER_MALFORMED,
    S3_AUTHORIZATION_QUERY_PARAMETERS_ERROR,
    S3_BAD_DIGEST,
    S3_BUCKET_ALREADY_EXISTS,
    S3_BUCKET_NOT_EMPTY,
    S3_CONTENT_SHA256_MISMATCH,
    S3_ENTITY_TOO_LARGE,
    S3_ENTITY_TOO_SMALL,
    S3_INCOMPLETE_BODY,
    S3_INSUFFICIENT_STORAGE,
    S3_QUOTA_EXCEEDED,
    S3_INTERNAL_ERROR,
    S3_INVALID_ACCESS_KEY_ID,
    S3_INVALID_ARGUMENT,
    S3_INVALID_BUCKET_NAME,
    S3_INVALID_DIGEST,
    S3_INVALID_PART,
    S3_INVALID_PART_ORDER,
    S3_INVALID_POLICY_DOCUMENT,
    S3_INVALID_RANGE,
    S3_INVALID_REQUEST,
    S3_INVALID_URI,
    S3_KEY_TOO_LONG,
    S3_MALFORMED_POST_REQUEST,
    S3_MALFORMED_XML,
    S3_MAX_MESSAGE_LENGTH_EXCEEDED,
    S3_MAX_POST_PRE_DATA_LENGTH_EXCEEDED,
    S3_METADATA_TOO_LARGE,
    S3_MISSING_CONTENT_LENGTH,
    S3_NO_ENCRYPTION_CONFIGURATION,
    S3_NO_OBJECT_LOCK_CONFIGURATION,
    S3_NO_REPLICATION_CONFIGURATION,
    S3_NO_SUCH_BUCKET,
    S3_NO_SUCH_BUCKET_POLICY,
    S3_NO_SUCH_CORS_CONFIGURATION,
    S3_NO_SUCH_KEY,
    S3_NO_SUCH_LIFECYCLE_CONFIGURATION,
    S3_NO_SUCH_TAG_SET,
    S3_NO_SUCH_UPLOAD,
    S3_NO_SUCH_WEBSITE_CONFIGURATION,
    S3_NOT_IMPLEMENTED,
    S3_PRECONDITION_FAILED,
    S3_REQUEST_HEADER_SECTION_TOO_LARGE,
    S3_REQUEST_TIME_TOO_SKEWED,
    S3_REQUEST_TIMEOUT,
    S3_SERVICE_UNAVAILABLE,
    S3_SIGNATURE_DOES_NOT_MATCH,
    S3_SLOW_DOWN,
    S3_SYMLINK_CONFLICT,
};

const char *s3_code_name(enum s3_code code);
/* Returns the code for an error of the client, and gives *why a text if it has none. */
enum s3_code s3_code_of_errno(int err, struct err *why);
enum s3_code s3_no_memory(struct err *why);
/* Makes r an error response. The message may hold any bytes. */
void s3_error_response(struct response *r, enum s3_code code, const char *message);
/* Adds an element to that. */
void s3_error_detail(struct response *r, const char *name, struct span text);
/* For the errors that the server itself finds. */
void s3_problem(struct response *r, unsigned status, const char *fmt, ...)
    __attribute__((format(printf, 3, 4)));

#endif
