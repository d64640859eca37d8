/* form.c - finds the delimiters in a window that slides over the body. */
#include "node/s3/protocol/form.h"

#include <string.h>

#include "common/base/minmax.h"
#include "common/base/text.h"

#define CRLF "\r\n"
#define FILENAME_VARIABLE "${filename}"

static const uint8_t *find(struct span text, const char *mark)
{
    return text.len > 0 ? memmem(text.data, text.len, mark, strlen(mark)) : NULL;
}

/* Takes from *rest what precedes the mark, and the mark; without one, everything. */
static struct span take_until(struct span *rest, const char *mark)
{
    const uint8_t *at = find(*rest, mark);
    struct span head = span_of(rest->data, at != NULL ? (size_t)(at - rest->data) : rest->len);

    *rest = text_from(*rest, head.len + (at != NULL ? strlen(mark) : 0));
    return head;
}

/*
 * Browsers write a quote within a value as %22, and other clients as \". Before most characters a
 * backslash stands for itself, because some browsers send Windows paths unescaped.
 */
static bool is_escape(struct span text, size_t at)
{
    return text.data[at] == '\\' && at + 1 < text.len &&
           (text.data[at + 1] == '"' || text.data[at + 1] == '\\');
}

/* Takes a quoted string from *rest. Returns its contents, still escaped. */
static struct span take_quoted(struct span *rest)
{
    struct span text = text_from(*rest, 1);
    size_t len = 0;

    while (len < text.len && text.data[len] != '"')
        len += is_escape(text, len) ? 2 : 1;
    *rest = text_from(text, len);
    return span_of(text.data, len);
}

static void add_unescaped(struct buf *out, struct span text)
{
    for (size_t i = 0; i < text.len; i++) {
        i += is_escape(text, i);
        buf_u8(out, text.data[i]);
    }
}

/* Finds a parameter in `; a=1; b="2"`. Its value is still escaped. */
static struct span find_parameter(struct span rest, const char *wanted)
{
    while (rest.len > 0) {
        struct span name = text_trim(text_until(&rest, '=')), value;

        rest = text_trim(rest);
        if (span_has_prefix(rest, span_str("\""))) {
            value = take_quoted(&rest);
            (void)text_until(&rest, ';');
        } else {
            value = text_trim(text_until(&rest, ';'));
        }
        if (text_is(name, wanted))
            return value;
    }
    return (struct span){0};
}

enum s3_code form_begin(struct form *f, struct span content_type, struct err *why)
{
    struct span type = text_trim(text_until(&content_type, ';'));
    struct span boundary = find_parameter(content_type, "boundary");

    if (!text_is(type, "multipart/form-data") || boundary.len == 0 ||
        boundary.len > FORM_BOUNDARY_MAX)
        return err_set(why, S3_MALFORMED_POST_REQUEST,
                       "Content-Type must be multipart/form-data, with a boundary of 1 to %u bytes",
                       FORM_BOUNDARY_MAX);
    memcpy(f->delimiter, CRLF "--", 4);
    memcpy(f->delimiter + 4, boundary.data, boundary.len);
    buf_add_str(&f->window, CRLF); /* which the first delimiter lacks */
    f->room = FORM_LEN_MAX + strlen(CRLF);
    return S3_OK;
}

/* --- the fields ------------------------------------------------------------------------------- */

static enum s3_code refuse_length(struct err *why)
{
    return err_set(why, S3_MAX_POST_PRE_DATA_LENGTH_EXCEEDED,
                   "a form has at most %u fields and %u bytes before its file, and as many after",
                   FORM_FIELDS_MAX, FORM_LEN_MAX);
}

static struct span base_name(struct span path)
{
    size_t start = path.len;

    while (start > 0 && path.data[start - 1] != '/' && path.data[start - 1] != '\\')
        start--;
    return text_from(path, start);
}

/* Copies the raw fields, with the file's name for the variable. False: they grow too long. */
static bool expand(struct form *f, struct span filename)
{
    struct buf *out = &f->fields.text;

    for (struct span rest = buf_span(&f->raw); rest.len > 0 && out->len <= FORM_LEN_MAX;) {
        buf_add_span(out, take_until(&rest, FILENAME_VARIABLE));
        if (rest.len > 0) /* the last field ends with a NUL, not with the variable */
            buf_add_span(out, filename);
    }
    return out->len <= FORM_LEN_MAX;
}

static enum s3_code begin_file(struct form *f, struct span filename, struct err *why)
{
    struct buf path = {0};
    const char *name;
    bool fits;
    int err;

    add_unescaped(&path, filename);
    fits = expand(f, base_name(buf_span(&path)));
    err = path.err;
    buf_fini(&path);
    if (!fits)
        return refuse_length(why);
    if (err < 0 || f->raw.err < 0 || f->fields.text.err < 0)
        return s3_no_memory(why);
    name = (const char *)f->fields.text.data;
    for (unsigned i = 0; i < f->n_fields; i++) {
        const char *value = name + strlen(name) + 1;

        if (fields_get(&f->fields, name) != NULL)
            return err_set(why, S3_INVALID_ARGUMENT, "the form has %.100s twice", name);
        fields_add(&f->fields, name, value);
        name = value + strlen(value) + 1;
    }
    f->state = FORM_FILE;
    f->room = FORM_LEN_MAX;
    return f->fields.list.err < 0 ? s3_no_memory(why) : S3_OK;
}

static enum s3_code take_headers(struct form *f, struct span lines, struct err *why)
{
    struct span parameters = {0}, name;

    while (lines.len > 0) {
        struct span value = take_until(&lines, CRLF);

        if (text_is(text_until(&value, ':'), "Content-Disposition") &&
            text_is(text_trim(text_until(&value, ';')), "form-data"))
            parameters = value;
    }
    name = find_parameter(parameters, "name");
    if (name.len == 0)
        return err_set(why, S3_MALFORMED_POST_REQUEST, "part %u of the form has no name",
                       f->n_fields + 1);
    if (text_is(name, "file"))
        return begin_file(f, find_parameter(parameters, "filename"), why);
    if (++f->n_fields > FORM_FIELDS_MAX)
        return refuse_length(why);
    add_unescaped(&f->raw, name);
    buf_u8(&f->raw, 0);
    f->state = FORM_VALUE;
    return S3_OK;
}

/* Takes all of what the present state stands for. */
static enum s3_code take_text(struct form *f, struct span text, struct err *why)
{
    if (text.len > 0 && memchr(text.data, 0, text.len) != NULL)
        return err_set(why, S3_MALFORMED_POST_REQUEST, "the form has a NUL before its file");
    if (f->state == FORM_HEADERS)
        return take_headers(f, text, why);
    if (f->state == FORM_VALUE) {
        buf_add_span(&f->raw, text);
        buf_u8(&f->raw, 0);
    }
    f->state = FORM_HEADERS;
    return S3_OK;
}

/* Takes from *rest as many whole parts before the file as it has. */
static enum s3_code take_fields(struct form *f, struct span *rest, struct err *why)
{
    enum s3_code code = S3_OK;

    while (code == S3_OK && f->state < FORM_FILE) {
        const char *mark = f->state == FORM_HEADERS ? CRLF CRLF : f->delimiter;
        struct span text;

        if (find(span_of(rest->data, min_u64(rest->len, f->room)), mark) == NULL)
            return rest->len < f->room ? S3_OK : refuse_length(why);
        text = take_until(rest, mark);
        f->room -= text.len + strlen(mark);
        code = take_text(f, text, why);
    }
    return code;
}

/* --- the body --------------------------------------------------------------------------------- */

/* Leaves in *rest what follows the delimiter, or else what may be its beginning. */
static void take_file(struct form *f, struct span *rest, struct buf *file)
{
    size_t certain = rest->len - min_u64(rest->len, strlen(f->delimiter) - 1);

    if (find(*rest, f->delimiter) != NULL) {
        buf_add_span(file, take_until(rest, f->delimiter));
        f->state = FORM_EPILOGUE;
    } else {
        buf_add(file, rest->data, certain);
        *rest = text_from(*rest, certain);
    }
}

enum s3_code form_add(struct form *f, struct span bytes, struct buf *file, struct err *why)
{
    enum s3_code code;
    struct span rest;

    buf_add_span(&f->window, bytes);
    if (f->window.err < 0)
        return s3_no_memory(why);
    rest = buf_span(&f->window);
    code = take_fields(f, &rest, why);
    if (code != S3_OK)
        return code;
    if (f->state == FORM_FILE)
        take_file(f, &rest, file);
    if (f->state == FORM_EPILOGUE && rest.len > f->room)
        return refuse_length(why);
    memmove(f->window.data, rest.data, rest.len);
    f->window.len = rest.len;
    return file->err < 0 ? s3_no_memory(why) : S3_OK;
}

enum s3_code form_end(const struct form *f, struct err *why)
{
    if (f->state < FORM_FILE)
        return err_set(why, S3_INVALID_ARGUMENT, "the form has no field named file");
    if (f->state == FORM_FILE)
        return err_set(why, S3_MALFORMED_POST_REQUEST, "the form ends within its file");
    return S3_OK;
}

void form_fini(struct form *f)
{
    fields_fini(&f->fields);
    buf_fini(&f->window);
    buf_fini(&f->raw);
}
