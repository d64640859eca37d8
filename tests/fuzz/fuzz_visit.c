/*
 * fuzz_visit.c - a visit ends, and stays below its prefix; any table of media types yields headers.
 *
 * Input: a path below the prefix, a NUL, then the table.
 */
#include "tests/fuzz/fuzz.h"

#include <ctype.h>
#include <string.h>

#include "common/base/text.h"
#include "common/proto/keypath.h"
#include "node/http/media_types.h"
#include "node/http/others.h"
#include "node/http/visit.h"

#define PREFIX "a/.//b/" /* simplified, it would be another prefix */

/* The walk names each directory from the public one down, in order. */
static void try_walk(struct span key)
{
    struct others_walk w = others_walk_begin(strlen(PREFIX));

    for (size_t len = strlen(PREFIX); len <= key.len; len++) {
        struct span next;

        if (key.data[len - 1] != '/')
            continue;
        next = others_walk_next(&w, key);
        if (w.state == WALK_FILE)
            next = others_walk_next(&w, key);
        CLAIM(span_eq(next, span_of(key.data, len)));
    }
    CLAIM(others_walk_next(&w, key).len == 0);
}

static void try_visit(struct span path, const struct media_types *types)
{
    struct visit v = visit_begin(path, strlen(PREFIX), true);
    unsigned n_keys = 0;

    do {
        struct span key = buf_span(&v.key);
        const char *type = media_types_find(types, key);

        CLAIM(++n_keys <= 3 && key_check(key) == 0);
        CLAIM(span_has_prefix(key, span_str(PREFIX)) && key.data[key.len - 1] != '/');
        try_walk(key);
        CLAIM(strchr(type, '/') != NULL && strlen(type) <= 255);
        for (; *type != '\0'; type++)
            CLAIM(isprint((unsigned char)*type));
    } while (visit_next(&v));
    buf_fini(&v.key);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct span rest = span_of(data, size);
    struct media_types *types;
    struct buf path = {0};

    buf_add_str(&path, PREFIX);
    buf_add_span(&path, text_until(&rest, '\0'));
    types = media_types_parse(rest);
    if (visit_is_possible(buf_span(&path)))
        try_visit(buf_span(&path), types);
    media_types_free(types);
    buf_fini(&path);
    return 0;
}
