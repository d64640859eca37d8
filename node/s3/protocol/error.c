/* error.c - the table of error codes. */
#include "node/s3/protocol/error.h"

#include <errno.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "common/base/clock.h"
#include "common/base/log.h"
#include "common/base/private_errors.h"
#include "node/s3/protocol/xml_write.h"

static const struct {
    const char *name;
    unsigned status;
} codes[] = {
    [S3_ACCESS_DENIED] = {"AccessDenied", 403},
    [S3_ACCESS_FORBIDDEN] = {"AccessForbidden", 403},
    [S3_AUTHORIZATION_HEADER_MALFORMED] = {"AuthorizationHeaderMalformed", 400},
    [S3_AUTHORIZATION_QUERY_PARAMETERS_ERROR] = {"AuthorizationQueryParametersError", 400},
    [S3_BAD_DIGEST] = {"BadDigest", 400},
    [S3_BUCKET_ALREADY_EXISTS] = {"BucketAlreadyExists", 409},
    [S3_BUCKET_NOT_EMPTY] = {"BucketNotEmpty", 409},
    [S3_CONTENT_SHA256_MISMATCH] = {"XAmzContentSHA256Mismatch", 400},
    [S3_ENTITY_TOO_LARGE] = {"EntityTooLarge", 400},
    [S3_ENTITY_TOO_SMALL] = {"EntityTooSmall", 400},
    [S3_INCOMPLETE_BODY] = {"IncompleteBody", 400},
    [S3_INSUFFICIENT_STORAGE] = {"InsufficientStorage", 507},
    [S3_QUOTA_EXCEEDED] = {"QuotaExceeded", 403},
    [S3_INTERNAL_ERROR] = {"InternalError", 500},
    [S3_INVALID_ACCESS_KEY_ID] = {"InvalidAccessKeyId", 403},
    [S3_INVALID_ARGUMENT] = {"InvalidArgument", 400},
    [S3_INVALID_BUCKET_NAME] = {"InvalidBucketName", 400},
    [S3_INVALID_DIGEST] = {"InvalidDigest", 400},
    [S3_INVALID_PART] = {"InvalidPart", 400},
    [S3_INVALID_PART_ORDER] = {"InvalidPartOrder", 400},
    [S3_INVALID_POLICY_DOCUMENT] = {"InvalidPolicyDocument", 400},
    [S3_INVALID_RANGE] = {"InvalidRange", 416},
    [S3_INVALID_REQUEST] = {"InvalidRequest", 400},
    [S3_INVALID_URI] = {"InvalidURI", 400},
    [S3_KEY_TOO_LONG] = {"KeyTooLongError", 400},
    [S3_MALFORMED_POST_REQUEST] = {"MalformedPOSTRequest", 400},
    [S3_MALFORMED_XML] = {"MalformedXML", 400},
    [S3_MAX_MESSAGE_LENGTH_EXCEEDED] = {"MaxMessageLengthExceeded", 400},
    [S3_MAX_POST_PRE_DATA_LENGTH_EXCEEDED] = {"MaxPostPreDataLengthExceededError", 400},
    [S3_METADATA_TOO_LARGE] = {"MetadataTooLarge", 400},
    [S3_MISSING_CONTENT_LENGTH] = {"MissingContentLength", 411},
    [S3_NO_ENCRYPTION_CONFIGURATION] = {"ServerSideEncryptionConfigurationNotFoundError", 404},
    [S3_NO_OBJECT_LOCK_CONFIGURATION] = {"ObjectLockConfigurationNotFoundError", 404},
    [S3_NO_REPLICATION_CONFIGURATION] = {"ReplicationConfigurationNotFoundError", 404},
    [S3_NO_SUCH_BUCKET] = {"NoSuchBucket", 404},
    [S3_NO_SUCH_BUCKET_POLICY] = {"NoSuchBucketPolicy", 404},
    [S3_NO_SUCH_CORS_CONFIGURATION] = {"NoSuchCORSConfiguration", 404},
    [S3_NO_SUCH_KEY] = {"NoSuchKey", 404},
    [S3_NO_SUCH_LIFECYCLE_CONFIGURATION] = {"NoSuchLifecycleConfiguration", 404},
    [S3_NO_SUCH_TAG_SET] = {"NoSuchTagSet", 404},
    [S3_NO_SUCH_UPLOAD] = {"NoSuchUpload", 404},
    [S3_NO_SUCH_WEBSITE_CONFIGURATION] = {"NoSuchWebsiteConfiguration", 404},
    [S3_NOT_IMPLEMENTED] = {"NotImplemented", 501},
    [S3_PRECONDITION_FAILED] = {"PreconditionFailed", 412},
    [S3_REQUEST_HEADER_SECTION_TOO_LARGE] = {"RequestHeaderSectionTooLarge", 400},
    [S3_REQUEST_TIME_TOO_SKEWED] = {"RequestTimeTooSkewed", 403},
    [S3_REQUEST_TIMEOUT] = {"RequestTimeout", 400},
    [S3_SERVICE_UNAVAILABLE] = {"ServiceUnavailable", 503},
    [S3_SIGNATURE_DOES_NOT_MATCH] = {"SignatureDoesNotMatch", 403},
    [S3_SLOW_DOWN] = {"SlowDown", 503},
    [S3_SYMLINK_CONFLICT] = {"SymlinkConflict", 409},
};

const char *s3_code_name(enum s3_code code)
{
    return codes[code].name;
}

enum s3_code s3_code_of_errno(int err, struct err *why)
{
    if (why->msg[0] == '\0')
        err_set(why, err, "%s", strerror(-err));
    switch (-err) {
    case ECANCELED:
        return err_set(why, S3_PRECONDITION_FAILED, "the condition does not hold");
    case ENOENT:
        return err_set(why, S3_NO_SUCH_KEY, "there is no such key");
    case E2BIG:
        return err_set(why, S3_METADATA_TOO_LARGE, "the file's attributes leave no room");
    case EACCES:
        return S3_ACCESS_DENIED;
    case -ONLY_APPENDS:
        return err_set(why, S3_ACCESS_DENIED,
                       "append-only credentials cannot replace, delete or hide an object");
    case ENAMETOOLONG:
        return S3_KEY_TOO_LONG;
    case EFBIG:
        return S3_ENTITY_TOO_LARGE;
    case EISDIR:
        return err_set(why, S3_INVALID_ARGUMENT,
                       "a key that ends in / is a directory, and holds no data: add the file's "
                       "name to it");
    case ENOMEDIUM: /* the upgrade is not complete */
        return S3_INVALID_REQUEST;
    case ENOSPC:
        return S3_INSUFFICIENT_STORAGE;
    case EDQUOT:
        return S3_QUOTA_EXCEEDED;
    case -HIDES_SYMLINK:
        return S3_SYMLINK_CONFLICT;
    case EAGAIN:
    case EBUSY:
    case EUSERS:
    case ENOMEM:
        return S3_SLOW_DOWN;
    case EBADMSG:
    case EIO:
        return S3_INTERNAL_ERROR;
    default:
        return S3_SERVICE_UNAVAILABLE;
    }
}

enum s3_code s3_no_memory(struct err *why)
{
    return err_set(why, S3_SLOW_DOWN, "out of memory");
}

/* A client that cannot parse an error retries, so characters that XML forbids become '?'. */
static void add_message(struct buf *out, const char *message)
{
    struct err shown;

    err_set(&shown, 0, "%s", message);
    for (uint8_t *p = (uint8_t *)shown.msg; *p != 0; p++)
        if (*p < ' ' || (p[0] == 0xEF && p[1] == 0xBF && p[2] >= 0xBE)) /* U+FFFE and U+FFFF */
            *p = '?';
    xml_text(out, "Message", span_str(shown.msg));
}

void s3_error_response(struct response *r, enum s3_code code, const char *message)
{
    uint64_t id = clock_real()->wall_us(clock_real());

    r->status = codes[code].status;
    response_header(r, "Content-Type", "application/xml");
    response_header(r, "x-amz-request-id", "%016" PRIX64, id);
    if (r->status == 503)
        response_header(r, "Retry-After", "1");
    buf_add_str(&r->text, XML_DECLARATION "<Error>");
    xml_text(&r->text, "Code", span_str(codes[code].name));
    add_message(&r->text, message);
    buf_addf(&r->text, "<RequestId>%016" PRIX64 "</RequestId></Error>", id);
    if (code == S3_INTERNAL_ERROR)
        log_event(EVENT_S3_ERROR, "request=%016" PRIX64 " error=%s", id, log_text(message));
}

void s3_error_detail(struct response *r, const char *name, struct span text)
{
    if (r->text.err < 0)
        return;
    r->text.len -= strlen("</Error>");
    xml_text(&r->text, name, text);
    xml_close(&r->text, "Error");
}

void s3_problem(struct response *r, unsigned status, const char *fmt, ...)
{
    enum s3_code code = status == 408   ? S3_REQUEST_TIMEOUT
                        : status == 431 ? S3_REQUEST_HEADER_SECTION_TOO_LARGE
                        : status == 503 ? S3_SLOW_DOWN
                                        : S3_INVALID_REQUEST;
    struct err why;
    va_list ap;

    va_start(ap, fmt);
    (void)vsnprintf(why.msg, sizeof(why.msg), fmt, ap);
    va_end(ap);
    s3_error_response(r, code, why.msg);
}
