/* fields.c - lists of names and values. */
#include "node/s3/protocol/fields.h"

#include <stdint.h>
#include <string.h>
#include <strings.h>

#include "common/base/text.h"
#include "common/proto/keypath.h"

void fields_add(struct fields *f, const char *name, const char *value)
{
    buf_add(&f->list, &(struct field){name, value}, sizeof(struct field));
}

const char *fields_get(const struct fields *f, const char *name)
{
    for (size_t i = 0; i < fields_count(f); i++)
        if (strcasecmp(fields_at(f, i)->name, name) == 0)
            return fields_at(f, i)->value;
    return NULL;
}

struct span fields_span(const struct fields *f, const char *name)
{
    const char *value = fields_get(f, name);

    return span_str(value != NULL ? value : "");
}

void fields_join(const struct fields *f, const char *name, struct buf *out)
{
    for (size_t i = 0, n = 0; i < fields_count(f); i++) {
        if (strcasecmp(fields_at(f, i)->name, name) != 0)
            continue;
        if (n++ > 0)
            buf_u8(out, ',');
        buf_add_str(out, fields_at(f, i)->value);
    }
}

/* Appends a decoded string and its NUL. False: a bad escape. */
static bool add_decoded(struct buf *out, struct span text)
{
    while (text.len > 0) {
        size_t left = text.len;
        struct span word = text_until(&text, '+');

        if (url_decode(out, word, SIZE_MAX) < 0)
            return false;
        if (word.len < left)
            buf_u8(out, ' ');
    }
    buf_u8(out, 0);
    return true;
}

enum s3_code fields_parse_query(struct fields *f, struct span query, struct err *why)
{
    unsigned n = 0;

    while (query.len > 0) {
        struct span value = text_until(&query, '&'), name = text_until(&value, '=');

        if (name.len == 0 && value.len == 0)
            continue;
        if (++n > QUERY_FIELDS_MAX)
            return err_set(why, S3_INVALID_URI, "a query has at most %u parameters",
                           QUERY_FIELDS_MAX);
        if (!add_decoded(&f->text, name) || !add_decoded(&f->text, value))
            return err_set(why, S3_INVALID_URI, "the query has a bad %%-escape or a NUL");
    }
    for (const char *name = (const char *)f->text.data; n > 0 && f->text.err == 0; n--) {
        const char *value = name + strlen(name) + 1;

        if (fields_get(f, name) != NULL)
            return err_set(why, S3_INVALID_ARGUMENT, "the query has %.100s twice", name);
        fields_add(f, name, value);
        name = value + strlen(value) + 1;
    }
    return f->text.err < 0 || f->list.err < 0 ? s3_no_memory(why) : S3_OK;
}

void fields_fini(struct fields *f)
{
    buf_fini(&f->list);
    buf_fini(&f->text);
}

bool field_is_amz(const struct field *f)
{
    return strncasecmp(f->name, "x-amz-", strlen("x-amz-")) == 0;
}

bool field_is_header(const struct field *f)
{
    return field_is_amz(f) || text_lists("Content-MD5 Content-Type", ' ', f->name);
}
