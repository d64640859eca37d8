/* signature_parse.c - reads a signature from the Authorization header, the query or a form. */
#include "node/s3/protocol/signature.h"

#include <string.h>
#include <time.h>

#include "common/base/text.h"
#include "node/http/conditions.h"

#define ALGORITHM "AWS4-HMAC-SHA256"
#define TIMESTAMP_FORMAT "%Y%m%dT%H%M%SZ"
#define DATE_LEN 8

struct parts {
    struct span credential, signed_headers, signature;
};

static enum s3_code refuse_algorithm(struct err *why)
{
    return err_set(why, S3_INVALID_REQUEST,
                   "The authorization mechanism you have provided is not supported. Please use "
                   "AWS4-HMAC-SHA256."); /* some clients look for these words */
}

/* Takes the time in the form of X-Amz-Date, or as in Date, in any zone. */
static bool take_time(struct signature *s, const char *text)
{
    struct tm tm = {0};
    const char *end;
    time_t t;

    if (text == NULL)
        return false;
    end = strptime(text, TIMESTAMP_FORMAT, &tm);
    if (end != NULL && *end == '\0')
        s->time_s = timegm(&tm);
    else if (http_date_parse(text, &s->time_s) < 0)
        return false;
    t = s->time_s;
    return gmtime_r(&t, &tm) != NULL && strftime(s->timestamp, sizeof(s->timestamp),
                                                 TIMESTAMP_FORMAT, &tm) == sizeof(s->timestamp) - 1;
}

/* Returns NULL, or what is wrong. */
static const char *take_parts(struct signature *s, struct parts p)
{
    struct span access_key = text_until(&p.credential, '/'), rest = p.credential;
    struct span date = text_until(&rest, '/'), region = text_until(&rest, '/');

    if (access_key.len == 0 || access_key.len > SIGNATURE_ACCESS_KEY_MAX ||
        region.len > SIGV4_REGION_MAX || !span_eq(rest, span_str("s3/aws4_request")))
        return "Credential must be ACCESS_KEY/DATE/REGION/s3/aws4_request";
    if (!span_eq(date, span_of(s->timestamp, DATE_LEN)))
        return "the date in Credential is not that of the request";
    if ((p.signed_headers.len == 0 && s->place != SIGNATURE_IN_FORM) ||
        p.signed_headers.len > SIGV4_SIGNED_HEADERS_MAX)
        return "SignedHeaders is missing or too long";
    if (!text_unhex(p.signature, s->signature, sizeof(s->signature)))
        return "Signature must be 64 hex digits";
    memcpy(s->access_key, access_key.data, access_key.len);
    s->scope = p.credential;
    s->signed_headers = p.signed_headers;
    return NULL;
}

/* False if either is malformed. */
static bool take_v2(struct signature *s, struct span access_key, struct span base64)
{
    struct digest sha1;

    s->version = SIGNATURE_V2;
    if (access_key.len == 0 || access_key.len > SIGNATURE_ACCESS_KEY_MAX ||
        !digest_parse(ALGORITHM_SHA1, base64, &sha1))
        return false;
    memcpy(s->access_key, access_key.data, access_key.len);
    memcpy(s->signature, sha1.bytes, digest_span(&sha1).len);
    return true;
}

static enum s3_code take_v2_fields(const struct fields *f, struct signature *s, struct err *why)
{
    if (take_v2(s, fields_span(f, "AWSAccessKeyId"), fields_span(f, "Signature")))
        return S3_OK;
    return err_set(why, S3_SIGNATURE_DOES_NOT_MATCH,
                   "expected an AWSAccessKeyId, and a Signature that is the base64 of 20 bytes");
}

static enum s3_code take_header_time(const struct fields *headers, struct signature *s,
                                     struct err *why)
{
    const char *time = fields_get(headers, "x-amz-date");

    if (take_time(s, time != NULL ? time : fields_get(headers, "Date")) && s->time_s >= 0)
        return S3_OK;
    return err_set(why, S3_ACCESS_DENIED,
                   "a signature needs a valid x-amz-date or Date header, such as "
                   "20270131T120000Z or Sun, 31 Jan 2027 13:00:00 +0100");
}

static enum s3_code parse_header(const struct fields *headers, struct signature *s, struct err *why)
{
    struct span rest = fields_span(headers, "Authorization"), scheme = text_until(&rest, ' ');
    struct parts p = {0};
    const char *wrong;

    if (span_eq(scheme, span_str("AWS"))) {
        struct span access_key = text_until(&rest, ':');

        return take_v2(s, access_key, rest) ? take_header_time(headers, s, why)
                                            : refuse_algorithm(why);
    }
    if (!span_eq(scheme, span_str(ALGORITHM)))
        return refuse_algorithm(why);
    while (rest.len > 0) {
        struct span value = text_trim(text_until(&rest, ',')), name = text_until(&value, '=');

        if (text_is(name, "Credential"))
            p.credential = value;
        else if (text_is(name, "SignedHeaders"))
            p.signed_headers = value;
        else if (text_is(name, "Signature"))
            p.signature = value;
    }
    if (take_header_time(headers, s, why) != S3_OK)
        return S3_ACCESS_DENIED;
    wrong = take_parts(s, p);
    return wrong == NULL ? S3_OK : err_set(why, S3_AUTHORIZATION_HEADER_MALFORMED, "%s", wrong);
}

static enum s3_code parse_query(const struct fields *query, struct signature *s, struct err *why)
{
    const struct parts p = {fields_span(query, "X-Amz-Credential"),
                            fields_span(query, "X-Amz-SignedHeaders"),
                            fields_span(query, "X-Amz-Signature")};
    uint64_t expires_s = 0;
    const char *wrong;

    if (!span_eq(fields_span(query, "X-Amz-Algorithm"), span_str(ALGORITHM)))
        return refuse_algorithm(why);
    if (!text_number(fields_span(query, "X-Amz-Expires"), SIGV4_EXPIRES_MAX_S, &expires_s))
        return err_set(why, S3_ACCESS_DENIED, "X-Amz-Expires must be from 0 to %u seconds",
                       SIGV4_EXPIRES_MAX_S);
    if (!take_time(s, fields_get(query, "X-Amz-Date")))
        wrong = "X-Amz-Date must be like 20130524T000000Z";
    else
        wrong = take_parts(s, p);
    s->until_s = s->time_s + (int64_t)expires_s;
    return wrong == NULL ? S3_OK
                         : err_set(why, S3_AUTHORIZATION_QUERY_PARAMETERS_ERROR, "%s", wrong);
}

static enum s3_code parse_v2_query(const struct fields *query, struct signature *s, struct err *why)
{
    uint64_t until_s;

    if (!text_number(fields_span(query, "Expires"), INT64_MAX, &until_s))
        return err_set(why, S3_ACCESS_DENIED, "Expires must be a number of seconds since 1970");
    s->until_s = (int64_t)until_s;
    return take_v2_fields(query, s, why);
}

enum s3_code signature_parse(const struct fields *headers, const struct fields *query,
                             struct signature *out, struct err *why)
{
    bool in_header = fields_span(headers, "Authorization").len > 0;
    bool is_v4 = fields_get(query, "X-Amz-Algorithm") != NULL;
    bool in_query = is_v4 || fields_get(query, "AWSAccessKeyId") != NULL;

    *out = (struct signature){.place = in_header  ? SIGNATURE_IN_HEADER
                                       : in_query ? SIGNATURE_IN_QUERY
                                                  : SIGNATURE_ABSENT};
    if (in_header && in_query)
        return err_set(why, S3_INVALID_ARGUMENT, "both the header and the query have a signature");
    if (in_header)
        return parse_header(headers, out, why);
    return in_query ? (is_v4 ? parse_query : parse_v2_query)(query, out, why) : S3_OK;
}

enum s3_code signature_parse_form(const struct fields *form, struct signature *out, struct err *why)
{
    const struct parts p = {.credential = fields_span(form, "x-amz-credential"),
                            .signature = fields_span(form, "x-amz-signature")};
    bool is_v4 = p.signature.len > 0, is_signed = is_v4 || fields_span(form, "Signature").len > 0;
    const char *wrong = "x-amz-date must be like 20130524T000000Z";

    *out = (struct signature){.place = is_signed ? SIGNATURE_IN_FORM : SIGNATURE_ABSENT};
    if (is_signed != (fields_get(form, "policy") != NULL))
        return err_set(why, S3_INVALID_ARGUMENT, "a form needs both a policy and its signature");
    if (!is_v4)
        return is_signed ? take_v2_fields(form, out, why) : S3_OK;
    if (!span_eq(fields_span(form, "x-amz-algorithm"), span_str(ALGORITHM)))
        return refuse_algorithm(why);
    if (take_time(out, fields_get(form, "x-amz-date")))
        wrong = take_parts(out, p);
    return wrong == NULL ? S3_OK : err_set(why, S3_INVALID_ARGUMENT, "%s", wrong);
}

enum s3_code signature_check_time(const struct signature *s, int64_t now_s, struct err *why)
{
    int64_t age_s = now_s - s->time_s;

    if (s->place == SIGNATURE_IN_FORM) /* its policy says when it ends */
        return S3_OK;
    if (s->place == SIGNATURE_IN_QUERY && now_s >= s->until_s)
        return err_set(why, S3_ACCESS_DENIED, "Request has expired");
    if (age_s < -SIGNATURE_SKEW_MAX_S ||
        (s->place == SIGNATURE_IN_HEADER && age_s > SIGNATURE_SKEW_MAX_S))
        return err_set(why, S3_REQUEST_TIME_TOO_SKEWED,
                       "the request's time is %lld s %s the cluster's; %d s are allowed",
                       (long long)(age_s < 0 ? -age_s : age_s), age_s < 0 ? "ahead of" : "behind",
                       SIGNATURE_SKEW_MAX_S);
    return S3_OK;
}
