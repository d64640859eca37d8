/* visit.c - the literal key comes first, because "a/./b" and "a//b" are valid keys too. */
#include "node/http/visit.h"

#include <assert.h>
#include <string.h>

#include "common/base/limits.h"

static bool is_directory(struct span path)
{
    return path.data[path.len - 1] == '/';
}

bool visit_is_possible(struct span path)
{
    return path.len > 0 && path.len + (is_directory(path) ? strlen(VISIT_INDEX) : 0) <= KEY_LEN_MAX;
}

struct visit visit_begin(struct span path, size_t prefix_len, bool may_redirect)
{
    struct visit v = {.state = VISIT_FILE, .prefix_len = prefix_len};

    assert(visit_is_possible(path));
    assert(prefix_len > 0 && prefix_len <= path.len && path.data[prefix_len - 1] == '/');
    buf_add_span(&v.key, path);
    if (is_directory(path))
        buf_add_str(&v.key, VISIT_INDEX);
    else
        v.may_redirect = may_redirect;
    return v;
}

/* Removes each "./", which apt sends, and each repeated slash. Returns true if there was one. */
static bool simplify(struct buf *key, size_t prefix_len)
{
    size_t old_len = key->len;

    key->len = prefix_len;
    for (size_t i = prefix_len; i < old_len; i++) {
        uint8_t c = key->data[i];
        bool is_dot_slash = c == '.' && i + 1 < old_len && key->data[i + 1] == '/';

        if (!is_directory(buf_span(key)) || (c != '/' && !is_dot_slash))
            key->data[key->len++] = c;
    }
    return key->len < old_len;
}

bool visit_next(struct visit *v)
{
    if (v->state != VISIT_FILE)
        return false;
    if (simplify(&v->key, v->prefix_len))
        return true;
    if (!v->may_redirect || v->key.len + strlen("/" VISIT_INDEX) > KEY_LEN_MAX)
        return false;
    v->state = VISIT_DIRECTORY;
    buf_add_str(&v->key, "/" VISIT_INDEX);
    return true;
}
