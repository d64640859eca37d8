/* subtree.c - file names in a mount of a subdirectory, see subtree.h. */
#include "fs/base/subtree.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/limits.h"

struct subtree_root {
    struct subtree_root *previous;
    size_t len;
    uint8_t prefix[];
};

struct span subtree_root(const struct subtree *s)
{
    const struct subtree_root *r = s->root;

    return r != NULL ? span_of(r->prefix, r->len) : span_str("");
}

int subtree_move(struct subtree *s, struct span root)
{
    struct subtree_root *r;

    if (span_eq(root, subtree_root(s)))
        return 0;
    r = malloc(sizeof(*r) + root.len);
    if (r == NULL)
        return -ENOMEM;
    *r = (struct subtree_root){s->root, root.len};
    memcpy(r->prefix, root.data, root.len);
    s->root = r;
    return 0;
}

void subtree_fini(struct subtree *s)
{
    for (struct subtree_root *r = s->root, *previous; r != NULL; r = previous) {
        previous = r->previous;
        free(r);
    }
    s->root = NULL;
}

int subtree_parse(struct buf *out, const char *path)
{
    struct buf prefix = {0};
    int err = 0;

    for (path += strspn(path, "/"); *path != 0 && err == 0; path += strspn(path, "/")) {
        struct span name = span_of(path, strcspn(path, "/"));
        struct buf next = {0};

        err = key_of_name(&next, buf_span(&prefix), name, true);
        buf_fini(&prefix);
        prefix = next;
        path += name.len;
    }
    if (err == 0 && prefix.len > 0 && prefix.data[prefix.len - 1] != '/')
        err = -EINVAL; /* a piece of a long name */
    if (err == 0)
        buf_add_span(out, buf_span(&prefix));
    buf_fini(&prefix);
    return err < 0 ? err : out->err;
}

struct span subtree_relative(struct span root, struct span key)
{
    if (key.len == 0 || !span_has_prefix(key, root))
        return span_of(key.data, 0);
    return span_of(key.data + root.len, key.len - root.len);
}

int subtree_key(struct span root, struct buf *out, struct span prefix, struct span name,
                bool as_dir)
{
    size_t start = out->len;
    int err;

    buf_add_span(out, root);
    err = key_of_name(out, subtree_relative(root, prefix), name, as_dir);
    if (err == 0 && out->len - start > KEY_LEN_MAX)
        err = -ENAMETOOLONG;
    if (err < 0)
        out->len = start;
    return err;
}

int subtree_name(struct span root, struct buf *out, struct span prefix, struct span key,
                 bool *is_dir)
{
    return key_name_in(out, subtree_relative(root, prefix), subtree_relative(root, key), is_dir);
}
