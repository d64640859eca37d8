/*
 * exclusions.c - compares the paths that keys have on a mount, since restic sees those.
 *
 * restic gets the caches as patterns. With its own --exclude-caches, it would open whatever a user
 * has named CACHE_TAG, and so hang on a FIFO, or follow a symlink to a device of its machine.
 */
#include "ctl/offsite/exclusions.h"

#include <errno.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/base/text.h"
#include "common/proto/keypath.h"
#include "ctl/offsite/pattern.h"
#include "ctl/offsite/restic.h"

#define KIND_PATTERN "pattern"
#define KIND_CACHE "cache"

static int add_item(struct buf *list, struct span item)
{
    buf_add_span(list, item);
    buf_u8(list, 0);
    return list->err;
}

int exclusions_add_pattern(struct exclusions *x, struct span pattern)
{
    return add_item(&x->patterns, pattern);
}

static uint64_t id_of(struct span directory)
{
    return hash_xxh3(directory) | 1U;
}

static int add_directory(struct exclusions *x, struct span path)
{
    return add_item(&x->caches, path) < 0 ? -ENOMEM : id_map_set(&x->is_cache, id_of(path), 1);
}

static int set_path(struct exclusions *x, struct span key)
{
    buf_clear(&x->path);
    key_to_path(&x->path, key);
    return x->path.err;
}

int exclusions_add_cache(struct exclusions *x, struct span tag_key)
{
    int rc = set_path(x, tag_key);

    return rc < 0 ? rc : add_directory(x, span_of(x->path.data, x->path.len - strlen(CACHE_TAG)));
}

void exclusions_fini(struct exclusions *x)
{
    buf_fini(&x->patterns);
    buf_fini(&x->caches);
    id_map_fini(&x->is_cache);
    buf_fini(&x->path);
}

/* --- matching --- */

/* A pattern matches all below a directory too, so the verdict may change at each later name. */
static bool is_matched(const struct exclusions *x, struct span path)
{
    size_t decided = SIZE_MAX; /* from here on, a later pattern decides */

    for (size_t end = x->patterns.len, start; end > 0; end = start) {
        const uint8_t *before = memrchr(x->patterns.data, 0, end - 1);
        struct span pattern;
        size_t len;

        start = before != NULL ? (size_t)(before - x->patterns.data) + 1 : 0;
        pattern = span_of(x->patterns.data + start, end - start - 1);
        len = pattern_match(pattern, path);
        if (len < decided && !pattern_is_negated(pattern))
            return true;
        decided = len < decided ? len : decided;
    }
    return false;
}

static bool is_in_cache(const struct exclusions *x, struct span path)
{
    for (struct span rest = path; x->caches.len > 0 && rest.len > 0;) {
        struct span directory = span_of(path.data, path.len - rest.len);

        if (!span_eq(text_until(&rest, '/'), span_str(CACHE_TAG)) &&
            id_map_get(&x->is_cache, id_of(directory)) != 0)
            return true;
    }
    return false;
}

int exclusions_have(struct exclusions *x, struct span key)
{
    if (!exclusions_exist(x) || key_check(key) < 0 || span_eq(key, span_str(ROOT_KEY)))
        return 0;
    if (set_path(x, key) < 0)
        return -ENOMEM;
    return is_matched(x, buf_span(&x->path)) || is_in_cache(x, buf_span(&x->path));
}

/* --- restic --- */

static void add_cache_option(struct buf *out, const char *option, struct span root,
                             struct span directory, const char *name)
{
    buf_add_str(out, option);
    restic_add_literal(out, root);
    buf_u8(out, '/');
    restic_add_literal(out, directory);
    (void)add_item(out, span_str(name));
}

void exclusions_add_options(struct buf *out, const struct exclusions *x, struct span root)
{
    for (struct span rest = buf_span(&x->patterns); rest.len > 0;)
        pattern_add_options(out, text_until(&rest, '\0'), root);
    for (struct span rest = buf_span(&x->caches); rest.len > 0;) {
        struct span directory = text_until(&rest, '\0');

        add_cache_option(out, "--exclude=", root, directory, "*");
        add_cache_option(out, "--exclude=!", root, directory, CACHE_TAG);
    }
    /* A key that a directory hides has that directory's path here, and so its verdict. */
    if (exclusions_exist(x))
        pattern_add_options(out, span_str("!" KEY_SHADOWED), root);
}

/* --- the record --- */

static void encode_list(struct buf *out, const char *kind, struct span list)
{
    while (list.len > 0) {
        buf_addf(out, "%s ", kind);
        text_uri_encode(out, text_until(&list, '\0'), SLASHES_KEPT);
        buf_u8(out, '\n');
    }
}

void exclusions_encode(struct buf *out, const struct exclusions *x)
{
    encode_list(out, KIND_PATTERN, buf_span(&x->patterns));
    encode_list(out, KIND_CACHE, buf_span(&x->caches));
}

static int decode_line(struct span line, struct exclusions *x)
{
    struct span kind = text_until(&line, ' ');
    struct buf item = {0};
    int rc = url_decode(&item, line, SIZE_MAX);

    if (rc == 0 && text_is(kind, KIND_CACHE))
        rc = add_directory(x, buf_span(&item));
    else if (rc == 0 && text_is(kind, KIND_PATTERN) && pattern_check(buf_span(&item), NULL) == 0)
        rc = exclusions_add_pattern(x, buf_span(&item));
    else if (rc != -ENOMEM)
        rc = -EBADMSG;
    buf_fini(&item);
    return rc;
}

int exclusions_decode(struct span text, struct exclusions *x)
{
    int rc = 0;

    while (rc == 0 && text.len > 0)
        rc = decode_line(text_until(&text, '\n'), x);
    return rc;
}
