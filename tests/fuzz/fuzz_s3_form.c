/*
 * fuzz_s3_form.c - POST forms: the body, its signature and its policy.
 *
 * Input: what (0 a Content-Type, a line end and a body; 1 a policy as JSON), then its bytes.
 */
#include <string.h>

#include "common/base/base64.h"
#include "common/base/text.h"
#include "node/s3/protocol/policy.h"
#include "node/s3/protocol/signature.h"
#include "tests/fuzz/fuzz.h"

#define NOW_S 1700000000

static enum s3_code decode(struct span bytes, size_t piece_len, struct form *f, struct buf *file)
{
    enum s3_code code = form_begin(f, text_until(&bytes, '\n'), NULL);

    for (struct input in = {bytes.data, bytes.len}; in.len > 0 && code == S3_OK;)
        code = form_add(f, input_bytes(&in, piece_len), file, NULL);
    return code != S3_OK ? code : form_end(f, NULL);
}

/* No input has the right signature, as none knows the secret. */
static void check_fields(const struct fields *form)
{
    struct span policy = fields_span(form, "policy");
    struct size_range sizes;
    struct signature s;

    CLAIM(fields_count(form) <= FORM_FIELDS_MAX);
    for (size_t i = 0; i < fields_count(form); i++)
        CLAIM(fields_get(form, fields_at(form, i)->name) == fields_at(form, i)->value);
    if (signature_parse_form(form, &s, NULL) == S3_OK && s.place != SIGNATURE_ABSENT)
        CLAIM(!(s.version == SIGNATURE_V4 ? sigv4_signs : sigv2_signs)(&s, policy, "a secret"));
    (void)policy_check(form, span_str("b"), NOW_S, &sizes, NULL);
}

static bool has_nul(struct span text)
{
    return text.len > 0 && memchr(text.data, 0, text.len) != NULL;
}

/* The result does not depend on how the body arrives. */
static void try_body(struct span bytes)
{
    struct form whole = {0}, pieces = {0};
    struct buf file = {0}, again = {0};
    struct span body = bytes;
    enum s3_code code;

    if (has_nul(text_until(&body, '\n'))) /* no header has */
        return;
    code = decode(bytes, bytes.len, &whole, &file);
    CLAIM(decode(bytes, 3, &pieces, &again) == code);
    if (code == S3_OK) {
        CLAIM(span_eq(buf_span(&file), buf_span(&again)));
        CLAIM(span_eq(buf_span(&whole.fields.text), buf_span(&pieces.fields.text)));
        CLAIM(file.len == 0 ||
              memmem(file.data, file.len, whole.delimiter, strlen(whole.delimiter)) == NULL);
        check_fields(&whole.fields);
    }
    form_fini(&whole);
    form_fini(&pieces);
    buf_fini(&file);
    buf_fini(&again);
}

/* A policy that passes ends some day, and admits no field that it cannot have named. */
static void try_policy(struct span json)
{
    struct fields form = {0};
    struct size_range sizes;
    struct buf base64 = {0};

    base64_encode(&base64, json);
    buf_u8(&base64, 0);
    fields_add(&form, "policy", (const char *)base64.data);
    fields_add(&form, "key", "up/a");
    fields_add(&form, "Content-Type", "a/b, a/c");
    if (policy_check(&form, span_str("b"), NOW_S, &sizes, NULL) == S3_OK) {
        CLAIM(policy_check(&form, span_str("b"), INT64_MAX, &sizes, NULL) == S3_ACCESS_DENIED);
        fields_add(&form, "x-amz-meta-\xff", "not UTF-8");
        CLAIM(policy_check(&form, span_str("b"), NOW_S, &sizes, NULL) == S3_ACCESS_DENIED);
    }
    fields_fini(&form);
    buf_fini(&base64);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct input in = {data, size};
    unsigned what = input_pick(&in, 2);

    (what == 0 ? try_body : try_policy)(input_rest(&in));
    return 0;
}
