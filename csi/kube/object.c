/* object.c - members, metadata and sizes of Kubernetes objects. */
#include "csi/kube/object.h"

#include <errno.h>
#include <string.h>

#include "common/base/quantity.h"
#include "common/base/text.h"

#define EXPONENT_MAX 100U
#define DEPTH_MAX 64U

__extension__ typedef unsigned __int128 wide_uint;

/* jansson refuses NUL. One user's annotation must not make the list of all claims unreadable. */
static void replace_nul_escapes(uint8_t *text, size_t len)
{
    static const uint8_t replacement[] = {'u', 'f', 'f', 'f', 'd'};

    for (size_t i = 0; i + sizeof(replacement) < len; i++) {
        if (text[i] != '\\')
            continue;
        i++;
        if (memcmp(text + i, "u0000", sizeof(replacement)) == 0)
            memcpy(text + i, replacement, sizeof(replacement));
    }
}

/* Returns the index of the quote that closes the string at `at`, or len. */
static size_t end_of_string(const uint8_t *text, size_t len, size_t at)
{
    for (at++; at < len && text[at] != '"'; at++)
        at += text[at] == '\\';
    return at < len ? at : len;
}

/*
 * Empties managedFields, and each array or object that is nested too deeply. The driver reads
 * neither. Any user can put JSON there that jansson refuses, and it would refuse the whole list.
 */
static void blank_unused_values(uint8_t *text, size_t len)
{
    size_t depth = 0, blank_depth = 0, blank_from = 0;
    struct span name = {0};

    for (size_t i = 0; i < len; i++) {
        if (text[i] == '"') {
            size_t end = end_of_string(text, len, i);

            name = span_of(text + i + 1, end - i - 1);
            i = end;
        } else if (text[i] == '[' || text[i] == '{') {
            depth++;
            if (blank_depth == 0 &&
                (depth > DEPTH_MAX || span_eq(name, span_str("managedFields")))) {
                blank_depth = depth;
                blank_from = i + 1;
            }
        } else if ((text[i] == ']' || text[i] == '}') && depth > 0) {
            if (depth-- == blank_depth) {
                memset(text + blank_from, ' ', i - blank_from);
                blank_depth = 0;
            }
            name = (struct span){0};
        } else if (text[i] == ',') {
            name = (struct span){0};
        }
    }
}

int kube_parse(uint8_t *text, size_t len, json_t **out, struct err *why)
{
    json_t *object;

    blank_unused_values(text, len);
    replace_nul_escapes(text, len);
    object = json_loadb((const char *)text, len, JSON_DECODE_INT_AS_REAL, NULL);
    if (!json_is_object(object)) {
        json_decref(object);
        return err_set(why, -EPROTO, "the response is not a JSON object");
    }
    *out = object;
    return 0;
}

json_t *kube_member(const json_t *object, const char *path)
{
    for (const char *dot; (dot = strchr(path, '.')) != NULL; path = dot + 1)
        object = json_object_getn(object, path, (size_t)(dot - path));
    return json_object_get(object, path);
}

const char *kube_string(const json_t *value)
{
    return json_is_string(value) ? json_string_value(value) : "";
}

const char *kube_text(const json_t *object, const char *path)
{
    return kube_string(kube_member(object, path));
}

bool kube_is(const json_t *object, const char *path, const char *text)
{
    return strcmp(kube_text(object, path), text) == 0;
}

const char *kube_annotation(const json_t *object, const char *name)
{
    return kube_string(json_object_get(kube_member(object, "metadata.annotations"), name));
}

bool kube_has_finalizer(const json_t *object, const char *name)
{
    const json_t *finalizers = kube_member(object, "metadata.finalizers");

    for (size_t i = 0; i < json_array_size(finalizers); i++)
        if (strcmp(kube_string(json_array_get(finalizers, i)), name) == 0)
            return true;
    return false;
}

bool kube_is_terminating(const json_t *object)
{
    return !kube_is(object, "metadata.deletionTimestamp", "");
}

/* --- sizes --- */

struct scale {
    int twos, tens; /* exponents */
};

static bool parse_suffix(const char *suffix, struct scale *out)
{
    static const struct {
        const char *name;
        struct scale scale;
    } units[] = {{"", {0, 0}},    {"n", {0, -9}},  {"u", {0, -6}},  {"m", {0, -3}},
                 {"k", {0, 3}},   {"M", {0, 6}},   {"G", {0, 9}},   {"T", {0, 12}},
                 {"P", {0, 15}},  {"E", {0, 18}},  {"Ki", {10, 0}}, {"Mi", {20, 0}},
                 {"Gi", {30, 0}}, {"Ti", {40, 0}}, {"Pi", {50, 0}}, {"Ei", {60, 0}}};
    uint64_t exponent;
    bool has_sign;

    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        if (strcmp(suffix, units[i].name) == 0) {
            *out = units[i].scale;
            return true;
        }
    }
    if (suffix[0] != 'e' && suffix[0] != 'E')
        return false;
    has_sign = suffix[1] == '-' || suffix[1] == '+';
    if (!text_number(span_str(suffix + 1 + has_sign), EXPONENT_MAX, &exponent))
        return false;
    *out = (struct scale){.tens = suffix[1] == '-' ? -(int)exponent : (int)exponent};
    return true;
}

int kube_parse_size(const char *text, int64_t *out)
{
    static const char digits[] = "0123456789";
    const char *whole = text + (text[0] == '+');
    size_t n_whole = strspn(whole, digits);
    const char *fraction = whole + n_whole + (whole[n_whole] == '.');
    size_t n_fraction = strspn(fraction, digits);
    struct scale scale;
    wide_uint n = 0;

    if (n_whole + n_fraction == 0 || n_fraction > EXPONENT_MAX ||
        !parse_suffix(fraction + n_fraction, &scale))
        return -EINVAL;
    for (const char *at = whole; at < fraction + n_fraction; at++) {
        if (*at != '.')
            n = n * 10 + (unsigned)(*at - '0');
        if (n >> (120 - scale.twos) != 0) /* leaves room for the next digit, and for the shift */
            return -ERANGE;
    }
    n <<= scale.twos;
    for (scale.tens -= (int)n_fraction; scale.tens < 0; scale.tens++)
        n = (n + 9) / 10;
    for (; scale.tens > 0 && n <= QUANTITY_MAX; scale.tens--)
        n *= 10;
    if (n > QUANTITY_MAX)
        return -ERANGE;
    *out = (int64_t)n;
    return 0;
}
