/* policy.c - the expiration and the conditions. A form's limit bounds the JSON. */
#include "node/s3/protocol/policy.h"

#include <jansson.h>
#include <string.h>
#include <strings.h>

#include "common/base/base64.h"
#include "common/base/date.h"
#include "common/base/minmax.h"
#include "common/base/text.h"

/* A checksum can only make an upload fail, and the field "bucket" is ignored. */
#define FREE_FIELDS                                                                                \
    "policy signature x-amz-signature AWSAccessKeyId bucket x-ignore-* x-amz-checksum-*"
#define DENIED "Invalid according to Policy: "

struct evaluation {
    const struct fields *form;
    struct span bucket;
    struct size_range *sizes;
    bool covers_bucket, covers[FORM_FIELDS_MAX];
};

enum comparison { IS_EQUAL, STARTS_WITH };

/* A browser takes the last of a list of types, so each must match. */
static bool starts_with(const char *name, struct span value, struct span start)
{
    if (strcasecmp(name, "Content-Type") != 0)
        return span_has_prefix(value, start);
    do {
        if (!span_has_prefix(text_trim(text_until(&value, ',')), start))
            return false;
    } while (value.len > 0);
    return true;
}

static enum s3_code compare(struct evaluation *ev, enum comparison how, const char *name,
                            const char *wanted, struct err *why)
{
    bool is_bucket = strcasecmp(name, "bucket") == 0;
    struct span value = is_bucket ? ev->bucket : fields_span(ev->form, name);

    if (wanted == NULL)
        return err_set(why, S3_INVALID_POLICY_DOCUMENT, "the value for %.100s is no string", name);
    ev->covers_bucket |= is_bucket;
    for (size_t i = 0; i < fields_count(ev->form); i++)
        ev->covers[i] |= strcasecmp(fields_at(ev->form, i)->name, name) == 0;
    if (how == IS_EQUAL ? span_eq(value, span_str(wanted))
                        : starts_with(name, value, span_str(wanted)))
        return S3_OK;
    return err_set(why, S3_ACCESS_DENIED, DENIED "%.100s must %s \"%.100s\"", name,
                   how == IS_EQUAL ? "be" : "start with", wanted);
}

static bool take_size(const json_t *number, uint64_t *out)
{
    if (json_is_string(number))
        return text_number(span_str(json_string_value(number)), INT64_MAX, out);
    *out = (uint64_t)json_integer_value(number);
    return json_is_integer(number) && json_integer_value(number) >= 0;
}

static enum s3_code check_list(struct evaluation *ev, const json_t *list, struct err *why)
{
    const json_t *subject = json_array_get(list, 1), *object = json_array_get(list, 2);
    const char *verb = json_string_value(json_array_get(list, 0)),
               *name = json_string_value(subject);
    bool is_field = name != NULL && name[0] == '$';
    struct size_range range;

    if (verb == NULL || json_array_size(list) != 3)
        verb = "";
    if (is_field && strcasecmp(verb, "eq") == 0)
        return compare(ev, IS_EQUAL, name + 1, json_string_value(object), why);
    if (is_field && strcasecmp(verb, "starts-with") == 0)
        return compare(ev, STARTS_WITH, name + 1, json_string_value(object), why);
    if (strcasecmp(verb, "content-length-range") != 0 || !take_size(subject, &range.min) ||
        !take_size(object, &range.max))
        return err_set(why, S3_INVALID_POLICY_DOCUMENT,
                       "expected {FIELD: TEXT}, [\"eq\" or \"starts-with\", \"$FIELD\", TEXT] or "
                       "[\"content-length-range\", MIN, MAX]");
    ev->sizes->min = max_u64(ev->sizes->min, range.min);
    ev->sizes->max = min_u64(ev->sizes->max, range.max);
    return S3_OK;
}

static enum s3_code check_condition(struct evaluation *ev, json_t *condition, struct err *why)
{
    void *only = json_object_size(condition) == 1 ? json_object_iter(condition) : NULL;

    if (only == NULL)
        return check_list(ev, condition, why);
    return compare(ev, IS_EQUAL, json_object_iter_key(only),
                   json_string_value(json_object_iter_value(only)), why);
}

static enum s3_code check_coverage(const struct evaluation *ev, struct err *why)
{
    if (!ev->covers_bucket)
        return err_set(why, S3_ACCESS_DENIED, DENIED "no condition is about the bucket");
    for (size_t i = 0; i < fields_count(ev->form); i++) {
        const char *name = fields_at(ev->form, i)->name;

        if (!ev->covers[i] && !text_lists(FREE_FIELDS, ' ', name))
            return err_set(why, S3_ACCESS_DENIED, DENIED "no condition allows the field %.100s",
                           name);
    }
    return S3_OK;
}

static enum s3_code check_policy(struct evaluation *ev, const json_t *policy, int64_t now_s,
                                 struct err *why)
{
    const json_t *conditions = json_object_get(policy, "conditions");
    const char *until = json_string_value(json_object_get(policy, "expiration"));
    int64_t until_s;

    if (until == NULL || !date_parse(until, &until_s) || !json_is_array(conditions))
        return err_set(why, S3_INVALID_POLICY_DOCUMENT,
                       "a policy needs an expiration like 2030-01-31T12:00:00Z, and conditions");
    if (now_s >= until_s)
        return err_set(why, S3_ACCESS_DENIED, DENIED "Policy expired.");
    for (size_t i = 0; i < json_array_size(conditions); i++) {
        enum s3_code code = check_condition(ev, json_array_get(conditions, i), why);

        if (code == S3_INVALID_POLICY_DOCUMENT)
            return err_wrap(why, (int)code, "condition %zu", i + 1);
        if (code != S3_OK)
            return code;
    }
    return check_coverage(ev, why);
}

/* Some encoders break their output into lines. */
static int decode(const char *base64, struct buf *out)
{
    struct buf joined = {0};
    int err;

    for (struct span rest = span_str(base64); rest.len > 0;) {
        struct span line = text_until(&rest, '\n');

        buf_add_span(&joined, text_until(&line, '\r'));
    }
    err = joined.err < 0 ? joined.err : base64_decode(out, buf_span(&joined));
    buf_fini(&joined);
    return err < 0 ? err : out->err;
}

/* Amazon accepts a comma at the end of a list, and its examples have one. Jansson does not. */
static void blank_trailing_commas(struct buf *json)
{
    uint8_t *last = NULL; /* outside strings, and not white space */
    bool in_string = false;

    for (size_t i = 0; i < json->len; i++) {
        uint8_t c = json->data[i];

        if (in_string) {
            i += c == '\\';
            in_string = c != '"';
        } else if (c > ' ') {
            if ((c == ']' || c == '}') && last != NULL && *last == ',')
                *last = ' ';
            last = &json->data[i];
            in_string = c == '"';
        }
    }
}

enum s3_code policy_check(const struct fields *form, struct span bucket, int64_t now_s,
                          struct size_range *out, struct err *why)
{
    const char *base64 = fields_get(form, "policy");
    struct evaluation ev = {.form = form, .bucket = bucket, .sizes = out};
    json_error_t error = {.text = "it is not base64"};
    json_t *policy = NULL;
    struct buf text = {0};
    enum s3_code code;

    *out = (struct size_range){0, UINT64_MAX};
    if (base64 == NULL)
        return S3_OK;
    if (decode(base64, &text) == 0 && text.len > 0) {
        blank_trailing_commas(&text);
        policy = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES, &error);
    }
    if (policy != NULL)
        code = check_policy(&ev, policy, now_s, why);
    else
        code = err_set(why, S3_INVALID_POLICY_DOCUMENT, "the policy is not JSON: %s", error.text);
    json_decref(policy);
    buf_fini(&text);
    return code;
}
