/* breakdown.c - sums keys by directory or by owner, and keeps the largest files. */
#include "ctl/usage/breakdown.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/proto/attrs/marker.h"
#include "common/proto/keypath.h"

/* --- rows --- */

int breakdown_row_compare(const void *left, const void *right)
{
    const struct breakdown_row *x = left, *y = right;

    if (x->used.bytes != y->used.bytes)
        return x->used.bytes > y->used.bytes ? -1 : 1;
    if (x->used.keys != y->used.keys)
        return x->used.keys > y->used.keys ? -1 : 1;
    if (x->owner != y->owner)
        return x->owner < y->owner ? -1 : 1;
    return span_cmp(buf_span(&x->name), buf_span(&y->name));
}

static int add_row(struct breakdown_rows *r, struct span name, int64_t owner, struct usage used)
{
    if (r->n == r->cap) {
        struct breakdown_row *grown = reallocarray(r->rows, 2 * r->cap + 16, sizeof(*grown));

        if (grown == NULL)
            return -ENOMEM;
        r->rows = grown;
        r->cap = 2 * r->cap + 16;
    }
    r->rows[r->n] = (struct breakdown_row){.owner = owner, .used = used};
    return buf_set(&r->rows[r->n++].name, name);
}

static void keep_largest(struct breakdown_rows *r, size_t n)
{
    if (n > 0 && r->n > 1)
        qsort(r->rows, r->n, sizeof(*r->rows), breakdown_row_compare);
    r->more |= r->n > n;
    while (r->n > n)
        buf_fini(&r->rows[--r->n].name);
}

int breakdown_add_directory(struct breakdown *b, struct span prefix, struct usage used)
{
    return add_row(&b->directories, prefix, 0, used);
}

int breakdown_add_file(struct breakdown *b, struct span key, struct usage used)
{
    if (used.bytes == 0 && span_eq(key, span_str(ROOT_KEY))) /* the root's own key */
        return 0;
    if (b->files.n >= 2 * (size_t)b->limit)
        keep_largest(&b->files, b->limit);
    return add_row(&b->files, key, 0, used);
}

/* --- keys --- */

unsigned breakdown_level(const struct breakdown *b, struct span name)
{
    unsigned level = name.len > b->prefix.len;

    for (size_t i = b->prefix.len; i + 1 < name.len; i++)
        level += name.data[i] == '/';
    return level;
}

static int add_to_owner(struct breakdown *b, int64_t owner, struct usage used)
{
    uint64_t id = (uint64_t)(owner + 2), at = id_map_get(&b->owner_rows, id);
    int rc;

    if (at != 0) {
        b->owners.rows[at - 1].used = usage_plus(b->owners.rows[at - 1].used, used);
        return 0;
    }
    rc = add_row(&b->owners, (struct span){0}, owner, used);
    return rc < 0 ? rc : id_map_set(&b->owner_rows, id, b->owners.n);
}

/* Returns the row of the last key's directory at this level, if it is that of this key too. */
static struct breakdown_row *open_row(const struct breakdown *b, unsigned level, struct span dir)
{
    size_t index;

    if (b->open.len < level * sizeof(index))
        return NULL;
    memcpy(&index, b->open.data + (level - 1) * sizeof(index), sizeof(index));
    return span_eq(buf_span(&b->directories.rows[index].name), dir) ? &b->directories.rows[index]
                                                                    : NULL;
}

static int add_to_directories(struct breakdown *b, struct span key, struct usage used)
{
    unsigned level = 0;
    int rc = 0;

    for (size_t len = b->prefix.len + 1; rc == 0 && len <= key.len && level < b->depth; len++) {
        struct span dir = span_of(key.data, len);
        struct breakdown_row *row;

        if (!key_is_marker(dir))
            continue;
        row = open_row(b, ++level, dir);
        if (row != NULL) {
            row->used = usage_plus(row->used, used);
            continue;
        }
        b->open.len = (level - 1) * sizeof(b->directories.n);
        buf_add_span(&b->open, span_of(&b->directories.n, sizeof(b->directories.n)));
        rc = b->open.err < 0 ? b->open.err : breakdown_add_directory(b, dir, used);
    }
    return rc;
}

int breakdown_add(struct breakdown *b, struct span key, const struct record *rec, struct usage used)
{
    unsigned level = breakdown_level(b, key);

    if (b->before_ns != INT64_MAX && (key_is_marker(key) || rec->mtime_ns >= b->before_ns))
        return 0;
    b->total = usage_plus(b->total, used);
    b->is_of_file = level == 0 && !key_is_marker(key) && b->total.keys == 1;
    if (b->by_owner)
        return add_to_owner(b, rec->mode != 0 ? (int64_t)rec->uid : NO_OWNER, used);
    if (!key_is_marker(key) && level > 0 && level <= b->depth &&
        breakdown_add_file(b, key, used) < 0)
        return -ENOMEM;
    return add_to_directories(b, key, used);
}

/* --- the result --- */

void breakdown_finish(struct breakdown *b)
{
    keep_largest(&b->directories, b->limit);
    keep_largest(&b->files, b->limit);
    keep_largest(&b->owners, b->limit);
}

struct usage breakdown_rest(const struct breakdown *b)
{
    const struct breakdown_rows *kinds[] = {&b->directories, &b->files, &b->owners};
    struct usage rest = b->total;

    if (b->is_of_file && !b->by_owner)
        return (struct usage){0};
    for (size_t k = 0; k < sizeof(kinds) / sizeof(*kinds); k++)
        for (size_t i = 0; i < kinds[k]->n; i++)
            if (breakdown_level(b, buf_span(&kinds[k]->rows[i].name)) <= 1)
                rest = usage_minus(rest, kinds[k]->rows[i].used);
    return usage_max(rest, (struct usage){0}); /* the files may have grown since the count */
}

void breakdown_fini(struct breakdown *b)
{
    struct breakdown_rows *kinds[] = {&b->directories, &b->files, &b->owners};

    for (size_t k = 0; k < sizeof(kinds) / sizeof(*kinds); k++) {
        keep_largest(kinds[k], 0);
        free(kinds[k]->rows);
    }
    buf_fini(&b->prefix);
    buf_fini(&b->open);
    id_map_fini(&b->owner_rows);
}
