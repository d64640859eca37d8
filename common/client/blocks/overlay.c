/* overlay.c - resolves patches. */
#include "common/client/blocks/overlay.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/minmax.h"

/* A shorter extent is cheaper to send again than its first and last block are to load. */
#define REUSE_LEN_MIN (4ull * BLOCK_LEN_MAX)

static int overlay_reserve(struct overlay *l, uint64_t size, size_t n)
{
    *l = (struct overlay){.size = size, .extents = calloc(n + 1, sizeof(*l->extents))};
    return l->extents != NULL ? 0 : -ENOMEM;
}

static void append(struct overlay *l, struct extent e)
{
    struct extent *last = l->n > 0 ? &l->extents[l->n - 1] : NULL;

    if (e.source == NULL || e.length == 0)
        return;
    assert(e.source_offset + e.length <= e.source->size && !pinned_is_patched(e.source));
    if (last != NULL && extent_end(last) == e.offset && last->source == e.source &&
        extent_source_at(last, e.offset) == e.source_offset) {
        last->length += e.length;
    } else {
        pinned_ref(e.source);
        l->extents[l->n++] = e;
    }
}

static void append_kept(struct overlay *l, struct pinned *base, uint64_t from, uint64_t to)
{
    if (from < to)
        append(l, (struct extent){from, to - from, base, from});
}

int overlay_init(struct overlay *l, const struct patch *patch, struct pinned *base)
{
    uint64_t keep = min_u64(min_u64(patch->keep, patch->size), pinned_size(base)), at = 0;

    if (overlay_reserve(l, patch->size, 2 * patch->n_extents) < 0)
        return -ENOMEM;
    if (base != NULL)
        l->base = base->root;
    for (size_t i = 0; i < patch->n_extents; i++) {
        const struct extent *e = &patch->extents[i];

        assert(e->offset >= at && extent_end(e) <= patch->size);
        append_kept(l, base, at, min_u64(e->offset, keep));
        append(l, *e);
        at = extent_end(e);
    }
    append_kept(l, base, at, keep);
    return 0;
}

void overlay_fini(struct overlay *l)
{
    for (size_t i = 0; i < l->n; i++)
        pinned_unref(l->extents[i].source);
    free(l->extents);
    *l = (struct overlay){0};
}

size_t overlay_find(const struct overlay *l, uint64_t offset)
{
    size_t low = 0, high = l->n;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (extent_end(&l->extents[middle]) > offset)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

uint64_t overlay_bytes_from(const struct overlay *l, enum pinned_kind kind)
{
    uint64_t n = 0;

    for (size_t i = 0; i < l->n; i++)
        if (l->extents[i].source->kind == kind)
            n += l->extents[i].length;
    return n;
}

int overlay_join(const struct overlay *l, struct value *out)
{
    const struct extent *e = l->extents;
    struct blob *joined;

    if (l->n == 1 && e->length == l->size) {
        *out = value_slice(e->source->bytes, e->source_offset, e->length);
        return 0;
    }
    joined = blob_new(l->size);
    if (joined == NULL)
        return -ENOMEM;
    memset(joined->data, 0, l->size);
    for (; e < l->extents + l->n; e++)
        memcpy(joined->data + e->offset, e->source->bytes.data + e->source_offset, e->length);
    *out = (struct value){joined, joined->data, l->size};
    return 0;
}

bool overlay_same(const struct overlay *a, const struct overlay *b)
{
    if (a->size != b->size || a->n != b->n)
        return false;
    for (size_t i = 0; i < a->n; i++) {
        const struct extent *x = &a->extents[i], *y = &b->extents[i];

        if (x->offset != y->offset || x->length != y->length ||
            x->source_offset != y->source_offset || !pinned_same(x->source, y->source))
            return false;
    }
    return true;
}

static struct extent reuse_extent(struct extent e, const struct overlay *earlier,
                                  struct pinned *built)
{
    if (built == NULL || e.length < REUSE_LEN_MIN || extent_upload_len(&e) == 0)
        return e;
    for (size_t i = 0; i < earlier->n; i++) {
        const struct extent *old = &earlier->extents[i];
        uint64_t skip = e.source_offset - old->source_offset;
        struct extent moved = {e.offset, e.length, built, old->offset + skip};

        if (pinned_same(old->source, e.source) && old->source_offset <= e.source_offset &&
            skip + e.length <= old->length && extent_upload_len(&moved) == 0)
            return moved;
    }
    return e;
}

int overlay_reuse(const struct overlay *l, const struct overlay *earlier, struct pinned *built,
                  struct overlay *out)
{
    if (overlay_reserve(out, l->size, l->n) < 0)
        return -ENOMEM;
    out->base = l->base;
    for (size_t i = 0; i < l->n; i++)
        append(out, reuse_extent(l->extents[i], earlier, built));
    return 0;
}
