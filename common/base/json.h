/* json.h - writes JSON, and reads flat objects, so that only a few files see jansson. */
#ifndef KVFS_COMMON_BASE_JSON_H
#define KVFS_COMMON_BASE_JSON_H

#include <stdbool.h>
#include <stdint.h>

#include "common/base/buf.h"

/*
 * Appends compact JSON to a buffer. json_begin() and json_end() nest; inside an object, json_key()
 * names the next value. The writer adds the commas. Running out of memory shows in out->err.
 * Strings must be UTF-8: see json_is_utf8(). Initialise with {.out = ...}.
 */
struct json {
    struct buf *out;
    uint64_t started; /* one bit per depth: a value or name stands there already */
    unsigned depth;
    bool after_key;
};

void json_begin(struct json *j, char bracket); /* '{' or '[' */
void json_end(struct json *j, char bracket);   /* '}' or ']' */
void json_key(struct json *j, const char *name);
void json_str(struct json *j, struct span s); /* asserts UTF-8; the name json_string is jansson's */
/* For text that was truncated, or came from elsewhere: replaces bytes that are not UTF-8 by '?'. */
void json_text(struct json *j, const char *text);
void json_u64(struct json *j, uint64_t v);
void json_double(struct json *j, double v); /* null for infinities and NaN */
void json_bool(struct json *j, bool v);
void json_none(struct json *j); /* null; the name json_null is jansson's */
void json_embed(struct json *j, struct span document); /* which must be valid JSON */
/* Each adds a member to an open object. */
void field_begin(struct json *j, const char *name, char bracket);
void field_text(struct json *j, const char *name, const char *text);
void field_number(struct json *j, const char *name, uint64_t n);
void field_double(struct json *j, const char *name, double v);
void field_flag(struct json *j, const char *name, bool flag);
/* These two write null for what is not known. */
void field_text_if(struct json *j, const char *name, bool is_known, const char *text);
void field_number_if(struct json *j, const char *name, bool is_known, uint64_t n);
/* Writes "name":"key" if the key is UTF-8, else "name_base64":"...". */
void json_field_key(struct json *j, const char *name, struct span key);
bool json_is_utf8(struct span s);
/*
 * Returns the length of the character at the start of s, or 0 if it is invalid by RFC 3629, which
 * excludes overlong forms, surrogates and code points above U+10FFFF. s is not empty.
 */
size_t utf8_char_len(struct span s);

/*
 * A string member to read from an object, into value. With `coded`, the object may have it as
 * NAME_base64 instead. Set only .name and .coded at first; the next json_read() reuses the memory
 * of value.
 */
struct json_member {
    const char *name;
    bool coded;
    bool given;
    struct buf value;
    uint32_t *number; /* if set at first, the member is an integer and goes here; 0: not given */
};

/*
 * Reads an object without nested objects or arrays; text holds nothing else. Fills in the members
 * that the object has and skips those that were not asked for. -EBADMSG: not such an object, or a
 * member is not a string, given twice, or bad base64. -ENOMEM.
 */
int json_read(struct span text, struct json_member *members, unsigned n);
void json_members_fini(struct json_member *members, unsigned n);

#endif
