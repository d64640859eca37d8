/* sigv4_parse.c - reads a signature from the Authorization header or the query. */
#include "node/s3/protocol/sigv4.h"

#include <string.h>
#include <time.h>

#include "node/s3/protocol/text.h"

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

/* Takes the time in one of the forms of X-Amz-Date and Date. */
static bool take_time(struct sigv4 *s, const char *text)
{
    static const char *const forms[] = {TIMESTAMP_FORMAT, "%a, %d %b %Y %H:%M:%S GMT",
                                        "%a, %d %b %Y %H:%M:%S +0000",
                                        "%a, %d %b %Y %H:%M:%S -0000"};

    for (size_t i = 0; text != NULL && i < sizeof(forms) / sizeof(forms[0]); i++) {
        struct tm tm = {0};
        const char *end = strptime(text, forms[i], &tm);

        if (end == NULL || *end != '\0')
            continue;
        s->time_s = timegm(&tm);
        return strftime(s->timestamp, sizeof(s->timestamp), TIMESTAMP_FORMAT, &tm) ==
               sizeof(s->timestamp) - 1;
    }
    return false;
}

/* Returns NULL, or what is wrong. */
static const char *take_parts(struct sigv4 *s, struct parts p)
{
    struct span access_key = text_until(&p.credential, '/'), rest = p.credential;
    struct span date = text_until(&rest, '/'), region = text_until(&rest, '/');

    if (access_key.len == 0 || access_key.len > SIGV4_ACCESS_KEY_MAX ||
        region.len > SIGV4_REGION_MAX || !span_eq(rest, span_str("s3/aws4_request")))
        return "Credential must be ACCESS_KEY/DATE/REGION/s3/aws4_request";
    if (!span_eq(date, span_of(s->timestamp, DATE_LEN)))
        return "the date in Credential is not that of the request";
    if (p.signed_headers.len == 0 || p.signed_headers.len > SIGV4_SIGNED_HEADERS_MAX)
        return "SignedHeaders is missing or too long";
    if (!text_unhex(p.signature, s->signature, sizeof(s->signature)))
        return "Signature must be 64 hex digits";
    memcpy(s->access_key, access_key.data, access_key.len);
    s->scope = p.credential;
    s->signed_headers = p.signed_headers;
    return NULL;
}

static enum s3_code parse_header(const struct fields *headers, struct sigv4 *s, struct err *why)
{
    struct span rest = fields_span(headers, "Authorization");
    const char *time = fields_get(headers, "x-amz-date"), *wrong;
    struct parts p = {0};

    if (!span_eq(text_until(&rest, ' '), span_str(ALGORITHM)))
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
    if (!take_time(s, time != NULL ? time : fields_get(headers, "Date")))
        return err_set(why, S3_ACCESS_DENIED,
                       "a signature needs a valid x-amz-date or Date header");
    wrong = take_parts(s, p);
    return wrong == NULL ? S3_OK : err_set(why, S3_AUTHORIZATION_HEADER_MALFORMED, "%s", wrong);
}

static enum s3_code parse_query(const struct fields *query, struct sigv4 *s, struct err *why)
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
    s->expires_s = (int64_t)expires_s;
    return wrong == NULL ? S3_OK
                         : err_set(why, S3_AUTHORIZATION_QUERY_PARAMETERS_ERROR, "%s", wrong);
}

enum s3_code sigv4_parse(const struct fields *headers, const struct fields *query,
                         struct sigv4 *out, struct err *why)
{
    bool in_header = fields_span(headers, "Authorization").len > 0;
    bool in_query =
        fields_get(query, "X-Amz-Algorithm") != NULL || fields_get(query, "AWSAccessKeyId") != NULL;

    *out = (struct sigv4){.place = in_header  ? SIGV4_IN_HEADER
                                   : in_query ? SIGV4_IN_QUERY
                                              : SIGV4_ABSENT};
    if (in_header && in_query)
        return err_set(why, S3_INVALID_ARGUMENT, "both the header and the query have a signature");
    if (in_header)
        return parse_header(headers, out, why);
    return in_query ? parse_query(query, out, why) : S3_OK;
}

enum s3_code sigv4_check_time(const struct sigv4 *s, int64_t now_s, struct err *why)
{
    int64_t age_s = now_s - s->time_s;

    if (s->place == SIGV4_IN_QUERY && age_s >= s->expires_s)
        return err_set(why, S3_ACCESS_DENIED, "Request has expired");
    if (age_s < -SIGV4_SKEW_MAX_S || (s->place == SIGV4_IN_HEADER && age_s > SIGV4_SKEW_MAX_S))
        return err_set(why, S3_REQUEST_TIME_TOO_SKEWED,
                       "the request's time is %lld s %s the cluster's; %d s are allowed",
                       (long long)(age_s < 0 ? -age_s : age_s), age_s < 0 ? "ahead of" : "behind",
                       SIGV4_SKEW_MAX_S);
    return S3_OK;
}
