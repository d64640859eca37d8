/* lifecycle.c - a table of the elements that a rule may have. */
#include "node/s3/protocol/lifecycle.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "common/base/date.h"
#include "common/base/text.h"
#include "common/text/saved.h"
#include "node/http/conditions.h"
#include "node/s3/protocol/xml_read.h"
#include "node/s3/protocol/xml_write.h"

#define RULE_PATH LIFECYCLE_ROOT "/Rule"
#define DAY_NS (DAY_S * INT64_C(1000000000))

enum field : unsigned {
    FIELD_ID,
    FIELD_STATUS,
    FIELD_PREFIX,
    FIELD_BARE_PREFIX,
    FIELD_DAYS,
    FIELD_DATE,
    FIELD_ABORT_DAYS,
    FIELD_DELETE_MARKER,
    /* These only hold others. */
    FIELD_FILTER,
    FIELD_AND,
    FIELD_EXPIRATION,
    FIELD_ABORT,
};

static const struct {
    const char *path;
    enum field field;
} elements[] = {
    {"ID", FIELD_ID},
    {"Status", FIELD_STATUS},
    {"Prefix", FIELD_BARE_PREFIX},
    {"Filter", FIELD_FILTER},
    {"Filter/Prefix", FIELD_PREFIX},
    {"Filter/And", FIELD_AND},
    {"Filter/And/Prefix", FIELD_PREFIX},
    {"Expiration", FIELD_EXPIRATION},
    {"Expiration/Days", FIELD_DAYS},
    {"Expiration/Date", FIELD_DATE},
    {"Expiration/ExpiredObjectDeleteMarker", FIELD_DELETE_MARKER},
    {"AbortIncompleteMultipartUpload", FIELD_ABORT},
    {"AbortIncompleteMultipartUpload/DaysAfterInitiation", FIELD_ABORT_DAYS},
};

struct parser {
    const struct lifecycle_bucket *bucket;
    struct buf *list;
    unsigned n_rules;
    /* Of the rule under way: */
    struct expiry_rule rule;
    struct buf id, prefix;
    unsigned seen; /* a bit for each field */
};

static bool has(const struct parser *p, enum field f)
{
    return p->seen & 1U << f;
}

static enum s3_code take_days(const char *path, struct span text, uint32_t *out, struct err *why)
{
    uint64_t days;

    if (!text_number(saved_trim(text), EXPIRY_DAYS_MAX, &days) || days == 0)
        return err_set(why, S3_INVALID_ARGUMENT, "%s must be a number from 1 to %u", path,
                       EXPIRY_DAYS_MAX);
    *out = (uint32_t)days;
    return S3_OK;
}

/* The first day of 1970 is what programs send for a date that was never set. */
static enum s3_code take_date(const char *path, struct span word, uint32_t *out, struct err *why)
{
    char text[LIST_DATE_LEN];
    int64_t s;

    if (word.len == 0 || word.len >= sizeof(text) ||
        snprintf(text, sizeof(text), "%.*s", (int)word.len, word.data) != (int)word.len ||
        !date_parse(text, &s) || s % DAY_S != 0 || s <= 0 || s / DAY_S > EXPIRY_DATE_MAX)
        return err_set(why, S3_INVALID_ARGUMENT,
                       "%s must be a midnight UTC like 2030-01-31T00:00:00Z, after 1970-01-01 and "
                       "before 2262",
                       path);
    *out = (uint32_t)(s / DAY_S);
    return S3_OK;
}

static enum s3_code refuse_element(const char *path, struct err *why)
{
    return err_set(why, S3_NOT_IMPLEMENTED,
                   "%s is not implemented by kvfs, whose rules expire a prefix by age or date",
                   path);
}

static enum s3_code take_value(struct parser *p, enum field field, const char *path,
                               struct span text, struct err *why)
{
    struct span word = saved_trim(text);

    switch (field) {
    case FIELD_ID:
        if (text.len > EXPIRY_ID_LEN_MAX)
            return err_set(why, S3_INVALID_ARGUMENT, "ID has over %u bytes", EXPIRY_ID_LEN_MAX);
        return buf_set(&p->id, text) < 0 ? s3_no_memory(why) : S3_OK;
    case FIELD_STATUS:
        p->rule.is_disabled = span_eq(word, span_str("Disabled"));
        if (!p->rule.is_disabled && !span_eq(word, span_str("Enabled")))
            return err_set(why, S3_MALFORMED_XML, "Status is Enabled or Disabled");
        return S3_OK;
    case FIELD_PREFIX:
    case FIELD_BARE_PREFIX:
        buf_add_span(&p->prefix, text);
        if (p->prefix.len > KEY_LEN_MAX)
            return err_set(why, S3_INVALID_ARGUMENT, "Prefix is longer than any key");
        return S3_OK;
    case FIELD_DAYS:
        return take_days(path, text, &p->rule.days, why);
    case FIELD_DATE:
        return take_date(path, word, &p->rule.date, why);
    case FIELD_ABORT_DAYS:
        return take_days(path, text, &p->rule.abort_days, why);
    case FIELD_DELETE_MARKER:
        return text_is(word, "false") ? S3_OK : refuse_element(path, why);
    default:
        return word.len == 0 ? S3_OK
                             : err_set(why, S3_MALFORMED_XML, "%s holds elements, not text", path);
    }
}

static enum s3_code take_field(struct parser *p, const char *path, struct span text,
                               struct err *why)
{
    for (size_t i = 0; i < sizeof(elements) / sizeof(elements[0]); i++) {
        if (strcmp(path, elements[i].path) != 0)
            continue;
        if (has(p, elements[i].field))
            return err_set(why, S3_MALFORMED_XML, "%s is given twice", path);
        p->seen |= 1U << elements[i].field;
        return take_value(p, elements[i].field, path, text, why);
    }
    return refuse_element(path, why);
}

static bool has_id(struct span list, struct span id)
{
    struct expiry_rule rule;

    for (struct cursor c = cursor_of(list); expiry_rule_next(&c, &rule);)
        if (span_eq(rule.id, id))
            return true;
    return false;
}

static enum s3_code check_rule(const struct parser *p, struct err *why)
{
    uint64_t ttl_s = p->bucket->upload_ttl_s;

    if (!has(p, FIELD_STATUS))
        return err_set(why, S3_MALFORMED_XML, "it has no Status");
    if (has(p, FIELD_FILTER) == has(p, FIELD_BARE_PREFIX))
        return err_set(why, S3_MALFORMED_XML, "it needs either a Filter or a Prefix");
    if (has(p, FIELD_DAYS) && has(p, FIELD_DATE))
        return err_set(why, S3_MALFORMED_XML, "it has both Days and a Date");
    if (!has(p, FIELD_DAYS) && !has(p, FIELD_DATE) && !has(p, FIELD_ABORT_DAYS))
        return err_set(why, S3_INVALID_REQUEST, "it has no Days, Date or DaysAfterInitiation");
    if (p->rule.abort_days > 0 && (uint64_t)p->rule.abort_days * DAY_S < ttl_s)
        return err_set(why, S3_NOT_IMPLEMENTED,
                       "kvfs aborts all unfinished uploads after --s3-upload-ttl, so "
                       "DaysAfterInitiation must be at least %" PRIu64,
                       (ttl_s + DAY_S - 1) / DAY_S);
    if (has_id(buf_span(p->list), buf_span(&p->id)))
        return err_set(why, S3_INVALID_ARGUMENT, "an earlier rule has the same ID");
    if (p->n_rules == EXPIRY_BUCKET_RULES_MAX || p->list->len > EXPIRY_BUCKET_LEN_MAX)
        return err_set(why, S3_INVALID_REQUEST, "a bucket has at most %u rules, of %u KiB together",
                       EXPIRY_BUCKET_RULES_MAX, EXPIRY_BUCKET_LEN_MAX >> 10);
    return S3_OK;
}

static enum s3_code begin_rule(struct parser *p, struct err *why)
{
    p->rule = (struct expiry_rule){};
    p->seen = 0;
    buf_clear(&p->id);
    return buf_set(&p->prefix, p->bucket->dir) < 0 ? s3_no_memory(why) : S3_OK;
}

static enum s3_code end_rule(struct parser *p, struct err *why)
{
    enum s3_code code = p->prefix.err < 0 ? s3_no_memory(why) : check_rule(p, why);

    if (code != S3_OK)
        return code;
    p->rule.prefix = buf_span(&p->prefix);
    p->rule.id = buf_span(&p->id);
    p->rule.has_bare_prefix = has(p, FIELD_BARE_PREFIX);
    expiry_rule_add(p->list, &p->rule);
    p->n_rules++;
    return p->list->err < 0 ? s3_no_memory(why) : begin_rule(p, why);
}

static enum s3_code take_element(void *arg, const char *path, struct span text, struct err *why)
{
    struct parser *p = arg;
    enum s3_code code;

    if (strcmp(path, LIFECYCLE_ROOT) == 0)
        return p->n_rules > 0 ? S3_OK : err_set(why, S3_MALFORMED_XML, "there is no Rule");
    if (strcmp(path, RULE_PATH) == 0)
        code = end_rule(p, why);
    else if (span_has_prefix(span_str(path), span_str(RULE_PATH "/")))
        code = take_field(p, path + strlen(RULE_PATH "/"), text, why);
    else
        return xml_unexpected(path, why);
    return code == S3_OK ? S3_OK : err_wrap(why, (int)code, "rule %u", p->n_rules + 1);
}

enum s3_code lifecycle_parse(struct span document, const struct lifecycle_bucket *bucket,
                             struct buf *list, struct err *why)
{
    struct parser p = {.bucket = bucket, .list = list};
    enum s3_code code = begin_rule(&p, why);

    if (code == S3_OK)
        code = xml_parse(document, take_element, &p, why);
    buf_fini(&p.id);
    buf_fini(&p.prefix);
    return code;
}

static void write_days(struct buf *out, const char *holder, const char *name, uint32_t days)
{
    if (days == 0)
        return;
    xml_open(out, holder);
    xml_number(out, name, days);
    xml_close(out, holder);
}

size_t lifecycle_write(struct buf *out, struct span list, struct span dir)
{
    struct expiry_rule r;
    size_t n = 0;

    for (struct cursor c = cursor_of(list); expiry_rule_next(&c, &r);) {
        if (!span_has_prefix(r.prefix, dir))
            continue;
        xml_open(out, "Rule");
        xml_text(out, "ID", r.id);
        buf_add_str(out, r.has_bare_prefix ? "" : "<Filter>");
        xml_text(out, "Prefix", text_from(r.prefix, dir.len));
        buf_add_str(out, r.has_bare_prefix ? "" : "</Filter>");
        xml_text(out, "Status", span_str(r.is_disabled ? "Disabled" : "Enabled"));
        write_days(out, "Expiration", "Days", r.days);
        if (r.date > 0) {
            xml_open(out, "Expiration");
            xml_time(out, "Date", r.date * DAY_NS);
            xml_close(out, "Expiration");
        }
        write_days(out, "AbortIncompleteMultipartUpload", "DaysAfterInitiation", r.abort_days);
        xml_close(out, "Rule");
        n++;
    }
    return n;
}

void lifecycle_header(const struct expiry_rules *rules, struct span key, int64_t changed_s,
                      struct time_reading now, struct response *r)
{
    uint64_t first_day = EXPIRY_DATE_MAX + 1;
    struct expiry_rule rule;
    struct span id = {};
    struct buf value = {};
    char date[HTTP_DATE_LEN];

    for (struct cursor c = cursor_of(rules->list); expiry_rule_next(&c, &rule);) {
        uint64_t day = expiry_rule_deletes(&rule) && span_has_prefix(key, rule.prefix)
                           ? expiry_rule_due_day(&rule, changed_s, &rules->past, now)
                           : UINT64_MAX;

        if (day < first_day) {
            first_day = day;
            id = rule.id;
        }
    }
    if (id.len == 0)
        return;
    http_date((int64_t)first_day * DAY_NS, date);
    buf_addf(&value, "expiry-date=\"%s\", rule-id=\"", date);
    text_uri_encode(&value, id, SLASHES_KEPT);
    buf_add_str(&value, "\"");
    if (value.err == 0)
        response_header_span(r, "x-amz-expiration", buf_span(&value));
    buf_fini(&value);
}
