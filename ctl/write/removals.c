/* removals.c - an array, which stays short because keys come in the order of their names. */
#include "ctl/write/removals.h"

#include <errno.h>
#include <stdlib.h>

int removals_add(struct removals *r, enum doom kind, const struct key_change *c)
{
    struct doomed_dir added = {kind, .listed = c->listed, .on_end = c->on_end, .ctx = c->ctx};

    for (size_t i = 0; i < c->key.len; i++)
        added.depth += c->key.data[i] == '/';
    if (buf_set(&added.dir, c->key) == 0)
        buf_add(&r->all, &added, sizeof(added));
    if (added.dir.err == 0 && r->all.err == 0)
        return 0;
    buf_fini(&added.dir);
    return -ENOMEM;
}

void removals_spare(struct removals *r, struct span key)
{
    for (size_t i = 0; i < removals_count(r); i++) {
        struct doomed_dir *at = removals_at(r, i);

        if (at->kind != DOOM_RESTORING && span_has_prefix(key, buf_span(&at->dir)))
            at->kind = DOOM_SPARED;
    }
}

static int deepest_first(const void *a, const void *b)
{
    const struct doomed_dir *x = a, *y = b;

    return x->depth != y->depth ? (x->depth < y->depth) - (x->depth > y->depth)
                                : span_cmp(buf_span(&x->dir), buf_span(&y->dir));
}

int removals_take_passed(struct removals *r, struct span key, struct removals *out)
{
    size_t n = removals_count(r), n_kept = 0;

    if (n == 0)
        return 0;
    if (buf_reserve(&out->all, r->all.len) == NULL)
        return -ENOMEM;
    for (size_t i = 0; i < n; i++) {
        const struct doomed_dir *at = removals_at(r, i);

        if (span_has_prefix(key, buf_span(&at->dir)))
            *removals_at(r, n_kept++) = *at;
        else
            buf_add(&out->all, at, sizeof(*at));
    }
    r->all.len = n_kept * sizeof(struct doomed_dir);
    qsort(out->all.data, removals_count(out), sizeof(struct doomed_dir), deepest_first);
    return 0;
}

void removals_fini(struct removals *r)
{
    for (size_t i = 0; i < removals_count(r); i++)
        buf_fini(&removals_at(r, i)->dir);
    buf_fini(&r->all);
}
