/* media_types.c - the table is an array that is sorted by extension. */
#include "node/http/media_types.h"

#include <assert.h>
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "common/base/text.h"

#define EXTENSION_SIZE 32U
#define TYPE_LEN_MAX 200U

static const char built_in[] = "text/html html htm\n"
                               "text/css css\n"
                               "text/javascript js mjs\n"
                               "text/plain txt\n"
                               "application/json json\n"
                               "application/pdf pdf\n"
                               "application/wasm wasm\n"
                               "font/otf otf\n"
                               "font/ttf ttf\n"
                               "font/woff woff\n"
                               "font/woff2 woff2\n"
                               "image/gif gif\n"
                               "image/jpeg jpg jpeg\n"
                               "image/png png\n"
                               "image/svg+xml svg\n"
                               "image/webp webp\n";

struct entry {
    char extension[EXTENSION_SIZE];
    size_t type; /* an offset in `types`, so it also orders the lines */
};

struct media_types {
    struct buf entries; /* struct entry[] */
    struct buf types;   /* C strings */
};

/* Any byte but visible ASCII separates words, so a word is safe in a header. */
static struct span take_word(struct span *line)
{
    struct span word;

    while (line->len > 0 && !isgraph(line->data[0]))
        *line = text_from(*line, 1);
    word = span_of(line->data, 0);
    while (word.len < line->len && isgraph(line->data[word.len]))
        word.len++;
    *line = text_from(*line, word.len);
    return word;
}

static void add_line(struct media_types *t, struct span line)
{
    struct span type = take_word(&line);
    size_t offset = t->types.len;

    if (type.len == 0 || type.len > TYPE_LEN_MAX || memchr(type.data, '/', type.len) == NULL)
        return;
    buf_add_span(&t->types, type);
    /* Browsers assume a legacy encoding otherwise. In HTML, this would override the page's own. */
    if (span_has_prefix(type, span_str("text/")) && !text_is(type, "text/html"))
        buf_add_str(&t->types, "; charset=utf-8");
    buf_u8(&t->types, 0);
    for (struct span word = take_word(&line); word.len > 0; word = take_word(&line)) {
        struct entry e = {.type = offset};

        if (word.len >= EXTENSION_SIZE)
            continue;
        memcpy(e.extension, word.data, word.len);
        buf_add(&t->entries, &e, sizeof(e));
    }
}

static void add_lines(struct media_types *t, struct span text)
{
    while (text.len > 0) {
        struct span line = text_until(&text, '\n');

        add_line(t, text_until(&line, '#'));
    }
}

static int compare_extensions(const void *a, const void *b)
{
    return strcasecmp(((const struct entry *)a)->extension, ((const struct entry *)b)->extension);
}

static int compare_entries(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    int order = compare_extensions(x, y);

    return order != 0 ? order : (x->type > y->type) - (x->type < y->type);
}

struct media_types *media_types_parse(struct span text)
{
    struct media_types *t = calloc(1, sizeof(*t));

    if (t == NULL)
        return NULL;
    add_lines(t, text);
    add_lines(t, span_str(built_in));
    if (t->entries.err < 0 || t->types.err < 0) {
        media_types_free(t);
        return NULL;
    }
    assert(t->entries.data != NULL); /* it holds the built-in types */
    qsort(t->entries.data, t->entries.len / sizeof(struct entry), sizeof(struct entry),
          compare_entries);
    return t;
}

struct media_types *media_types_load(const char *path)
{
    FILE *file = fopen(path, "re");
    struct media_types *t;
    char *text = NULL;
    size_t size = 0;
    ssize_t len = 0;

    if (file != NULL) {
        len = getdelim(&text, &size, '\0', file);
        (void)fclose(file);
    }
    t = media_types_parse(span_of(text, len > 0 ? (size_t)len : 0));
    free(text);
    return t;
}

void media_types_free(struct media_types *t)
{
    if (t == NULL)
        return;
    buf_fini(&t->entries);
    buf_fini(&t->types);
    free(t);
}

const char *media_types_find(const struct media_types *t, struct span path)
{
    const struct entry *first = (const void *)t->entries.data, *found;
    struct entry wanted = {0};
    size_t start = path.len;

    while (start > 0 && path.data[start - 1] != '.' && path.data[start - 1] != '/')
        start--;
    if (start == 0 || path.data[start - 1] != '.' || path.len - start >= EXTENSION_SIZE)
        return MEDIA_TYPE_DEFAULT;
    memcpy(wanted.extension, path.data + start, path.len - start);
    found = bsearch(&wanted, first, t->entries.len / sizeof(*first), sizeof(*first),
                    compare_extensions);
    if (found == NULL)
        return MEDIA_TYPE_DEFAULT;
    while (found > first && compare_extensions(found - 1, found) == 0)
        found--;
    return (const char *)t->types.data + found->type;
}

bool media_type_is_page_asset(const char *type)
{
    static const char *const prefixes[] = {"text/javascript", "application/javascript",
                                           "application/wasm", "text/css", "font/"};

    for (size_t i = 0; i < sizeof(prefixes) / sizeof(prefixes[0]); i++)
        if (span_has_prefix(span_str(type), span_str(prefixes[i])))
            return true;
    return false;
}

bool media_type_is_playable(struct span type)
{
    struct span kind = text_until(&type, '/');

    /* Of a list, a browser takes the last type. */
    return (text_is(kind, "audio") || text_is(kind, "video")) && type.len > 0 &&
           memchr(type.data, '/', type.len) == NULL;
}
