/* json.c - writes and reads JSON. jansson formats fractions, and strings that need escapes. */
#include "common/base/json.h"

#include <assert.h>
#include <errno.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>

#include "common/base/base64.h"

#define DEPTH_MAX 64u /* bits of json.started */
#define NAME_LEN_MAX 64u

/* --- UTF-8 ------------------------------------------------------------------------------------ */

static bool is_continuation(uint8_t c)
{
    return (c & 0xc0) == 0x80;
}

size_t utf8_char_len(struct span s)
{
    const uint8_t *p = s.data;

    if (p[0] < 0x80)
        return 1;
    if (p[0] < 0xc2) /* a lone continuation byte, or C0 and C1, which are overlong */
        return 0;
    if (p[0] < 0xe0)
        return s.len >= 2 && is_continuation(p[1]) ? 2 : 0;
    if (p[0] < 0xf0) {
        if (s.len < 3 || !is_continuation(p[1]) || !is_continuation(p[2]))
            return 0;
        return (p[0] == 0xe0 && p[1] < 0xa0) || (p[0] == 0xed && p[1] > 0x9f) ? 0 : 3;
    }
    if (p[0] > 0xf4 || s.len < 4 || !is_continuation(p[1]) || !is_continuation(p[2]) ||
        !is_continuation(p[3]))
        return 0;
    return (p[0] == 0xf0 && p[1] < 0x90) || (p[0] == 0xf4 && p[1] > 0x8f) ? 0 : 4;
}

bool json_is_utf8(struct span s)
{
    while (s.len > 0) {
        size_t n = utf8_char_len(s);

        if (n == 0)
            return false;
        s = span_of(s.data + n, s.len - n);
    }
    return true;
}

/* --- scalars ---------------------------------------------------------------------------------- */

/* Appends value as JSON and drops the reference to it. NULL: there was no memory to create it. */
static void add_taken(struct buf *out, json_t *value)
{
    const size_t flags = JSON_ENCODE_ANY | JSON_COMPACT | JSON_REAL_PRECISION(6);
    size_t len = value != NULL ? json_dumpb(value, NULL, 0, flags) : 0;
    uint8_t *room;

    if (len == 0) { /* no JSON is empty */
        if (out->err == 0)
            out->err = -ENOMEM;
    } else {
        room = buf_reserve(out, len);
        if (room != NULL)
            out->len += json_dumpb(value, (char *)room, len, flags);
    }
    json_decref(value);
}

/* True if no byte of s is escaped in a JSON string. */
static bool is_plain(struct span s)
{
    bool plain = true;

    for (size_t i = 0; i < s.len; i++)
        plain &= s.data[i] >= ' ' && s.data[i] != '"' && s.data[i] != '\\';
    return plain;
}

static void add_string(struct buf *out, struct span s)
{
    assert(json_is_utf8(s));
    if (is_plain(s)) { /* as nearly all are: jansson takes several times as long */
        buf_u8(out, '"');
        buf_add_span(out, s);
        buf_u8(out, '"');
    } else {
        add_taken(out, json_stringn((const char *)s.data, s.len));
    }
}

/* --- structure -------------------------------------------------------------------------------- */

/* Adds the comma before a value or name, unless it is the first at its depth or follows its key. */
static void separate(struct json *j)
{
    uint64_t here = 1ull << j->depth;

    if (j->after_key)
        j->after_key = false;
    else if (j->started & here)
        buf_u8(j->out, ',');
    j->started |= here;
}

void json_begin(struct json *j, char bracket)
{
    assert(bracket == '{' || bracket == '[');
    separate(j);
    buf_u8(j->out, (uint8_t)bracket);
    j->depth++;
    assert(j->depth < DEPTH_MAX);
    j->started &= ~(1ull << j->depth);
}

void json_end(struct json *j, char bracket)
{
    assert((bracket == '}' || bracket == ']') && j->depth > 0 && !j->after_key);
    buf_u8(j->out, (uint8_t)bracket);
    j->depth--;
}

void json_key(struct json *j, const char *name)
{
    assert(j->depth > 0 && !j->after_key);
    separate(j);
    add_string(j->out, span_str(name));
    buf_u8(j->out, ':');
    j->after_key = true;
}

void json_str(struct json *j, struct span s)
{
    separate(j);
    add_string(j->out, s);
}

void json_text(struct json *j, const char *text)
{
    struct span rest = span_str(text);
    struct buf clean = {0};

    if (json_is_utf8(rest)) {
        json_str(j, rest);
        return;
    }
    while (rest.len > 0) {
        size_t n = utf8_char_len(rest);

        if (n > 0)
            buf_add(&clean, rest.data, n);
        else
            buf_u8(&clean, '?');
        n += n == 0;
        rest = span_of(rest.data + n, rest.len - n);
    }
    json_str(j, buf_span(&clean));
    if (clean.err != 0)
        j->out->err = clean.err;
    buf_fini(&clean);
}

void json_u64(struct json *j, uint64_t v)
{
    separate(j);
    buf_addf(j->out, "%llu", (unsigned long long)v);
}

void json_double(struct json *j, double v)
{
    separate(j);
    if (v - v == 0)
        add_taken(j->out, json_real(v));
    else /* JSON has no infinity and no NaN */
        buf_add_str(j->out, "null");
}

void json_bool(struct json *j, bool v)
{
    separate(j);
    buf_add_str(j->out, v ? "true" : "false");
}

void json_none(struct json *j)
{
    separate(j);
    buf_add_str(j->out, "null");
}

void json_embed(struct json *j, struct span document)
{
    separate(j);
    buf_add_span(j->out, document);
}

void field_begin(struct json *j, const char *name, char bracket)
{
    json_key(j, name);
    json_begin(j, bracket);
}

void field_text(struct json *j, const char *name, const char *text)
{
    json_key(j, name);
    json_text(j, text);
}

void field_number(struct json *j, const char *name, uint64_t n)
{
    json_key(j, name);
    json_u64(j, n);
}

void field_text_if(struct json *j, const char *name, bool is_known, const char *text)
{
    json_key(j, name);
    if (is_known)
        json_text(j, text);
    else
        json_none(j);
}

void field_number_if(struct json *j, const char *name, bool is_known, uint64_t n)
{
    json_key(j, name);
    if (is_known)
        json_u64(j, n);
    else
        json_none(j);
}

void field_double(struct json *j, const char *name, double v)
{
    json_key(j, name);
    json_double(j, v);
}

void field_flag(struct json *j, const char *name, bool flag)
{
    json_key(j, name);
    json_bool(j, flag);
}

void json_field_key(struct json *j, const char *name, struct span key)
{
    char base64_name[NAME_LEN_MAX];
    int len;

    /* Many parsers refuse a NUL, with which internal keys begin. */
    if (json_is_utf8(key) && (key.len == 0 || key.data[0] != 0)) {
        json_key(j, name);
        json_str(j, key);
        return;
    }
    len = snprintf(base64_name, sizeof(base64_name), "%s_base64", name);
    assert(len > 0 && (size_t)len < sizeof(base64_name));
    json_key(j, base64_name);
    separate(j);
    buf_u8(j->out, '"');
    base64_encode(j->out, key);
    buf_u8(j->out, '"');
}

/* --- reading flat objects, such as the lines of GET /watch ------------------------------------ */

/* Finds the member called name or, if it may be coded, NAME_base64; *coded tells which. */
static struct json_member *find(struct json_member *members, unsigned n, const char *name,
                                bool *coded)
{
    for (unsigned i = 0; i < n; i++) {
        size_t len = strlen(members[i].name);

        if (strncmp(name, members[i].name, len) != 0)
            continue;
        *coded = strcmp(name + len, "_base64") == 0;
        if (name[len] == '\0' || (*coded && members[i].coded))
            return &members[i];
    }
    return NULL;
}

static int take_number(struct json_member *m, const json_t *value)
{
    json_int_t n = json_integer_value(value);

    if (!json_is_integer(value) || n < 0 || n > UINT32_MAX)
        return -EBADMSG;
    m->given = true;
    *m->number = (uint32_t)n;
    return 0;
}

static int take(struct json_member *m, const json_t *value, bool coded)
{
    struct span text;

    if (m->given || !json_is_string(value))
        return -EBADMSG;
    m->given = true;
    text = span_of(json_string_value(value), json_string_length(value));
    if (coded && base64_decode(&m->value, text) != 0)
        return m->value.err != 0 ? m->value.err : -EBADMSG;
    if (!coded)
        buf_add_span(&m->value, text);
    return m->value.err;
}

int json_read(struct span text, struct json_member *members, unsigned n)
{
    json_t *object, *value;
    const char *name;
    int err = 0;

    for (unsigned i = 0; i < n; i++) {
        members[i].given = false;
        if (members[i].number != NULL)
            *members[i].number = 0;
        buf_clear(&members[i].value);
    }
    if (text.len == 0)
        return -EBADMSG;
    object = json_loadb((const char *)text.data, text.len, JSON_REJECT_DUPLICATES, NULL);
    if (!json_is_object(object))
        err = -EBADMSG;
    json_object_foreach(object, name, value)
    {
        bool coded = false;
        struct json_member *m = find(members, n, name, &coded);

        if (err == 0 && m != NULL)
            err = m->number != NULL ? take_number(m, value) : take(m, value, coded);
        if (err == 0 && (json_is_object(value) || json_is_array(value)))
            err = -EBADMSG;
    }
    json_decref(object);
    return err;
}

void json_members_fini(struct json_member *members, unsigned n)
{
    for (unsigned i = 0; i < n; i++)
        buf_fini(&members[i].value);
}
