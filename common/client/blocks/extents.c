/* extents.c - a map of byte ranges to their sources, as a sorted array. */
#include "common/client/blocks/extents.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "common/client/blocks/pinned_impl.h"

struct extent extent_clip(struct extent e, uint64_t from, uint64_t to)
{
    uint64_t start = MAX(from, e.offset);

    return (struct extent){.offset = start,
                           .length = MIN(to, extent_end(&e)) - start,
                           .source = e.source,
                           .source_offset = e.source_offset + (start - e.offset)};
}

uint64_t extent_upload_len(const struct extent *e)
{
    bool is_aligned = (e->offset - e->source_offset) % BLOCK_LEN_MAX == 0;

    return e->source == NULL || (e->source->kind == PINNED_TREE && is_aligned) ? 0 : e->length;
}

/* True if both are parts of one linear mapping. */
static bool same_mapping(const struct extent *a, const struct extent *b)
{
    return a->source == b->source &&
           (a->source == NULL || a->source_offset - a->offset == b->source_offset - b->offset);
}

void extents_fini(struct extents *map)
{
    extents_truncate(map, 0);
    free(map->at);
    *map = (struct extents){0};
}

size_t extents_search(const struct extents *map, uint64_t offset)
{
    size_t low = 0, high = map->n;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (extent_end(&map->at[middle]) > offset)
            high = middle;
        else
            low = middle + 1;
    }
    return low;
}

int extents_reserve(struct extents *map, size_t n)
{
    struct extent *at;

    if (n <= map->cap)
        return 0;
    at = reallocarray(map->at, 2 * n, sizeof(*at));
    if (at == NULL)
        return -ENOMEM;
    map->at = at;
    map->cap = 2 * n;
    return 0;
}

/* Adds an extent to a run of n adjacent ones, merging it if possible. Returns their new number. */
static size_t add_adjacent(struct extent *run, size_t n, struct extent e)
{
    if (n > 0 && same_mapping(&run[n - 1], &e)) {
        run[n - 1].length += e.length;
        return n;
    }
    run[n] = e;
    pinned_ref(e.source);
    return n + 1;
}

int extents_put(struct extents *map, struct extent e)
{
    /* [first, last) are the extents that e overlaps or touches. */
    size_t first = e.offset > 0 ? extents_search(map, e.offset - 1) : 0, last = first, n = 0;
    uint64_t end = extent_end(&e);
    struct extent run[3];

    if (extents_reserve(map, map->n + 2) < 0)
        return -ENOMEM;
    while (last < map->n && map->at[last].offset <= end)
        last++;
    if (first < last && map->at[first].offset < e.offset)
        n = add_adjacent(run, n, extent_clip(map->at[first], 0, e.offset));
    n = add_adjacent(run, n, e);
    if (first < last && extent_end(&map->at[last - 1]) > end)
        n = add_adjacent(run, n, extent_clip(map->at[last - 1], end, UINT64_MAX));
    for (size_t i = first; i < last; i++)
        pinned_unref(map->at[i].source);
    if (first + n != last)
        memmove(&map->at[first + n], &map->at[last], (map->n - last) * sizeof(e));
    memcpy(&map->at[first], run, n * sizeof(e));
    map->n = map->n - (last - first) + n;
    return 0;
}

void extents_truncate(struct extents *map, uint64_t size)
{
    while (map->n > 0 && map->at[map->n - 1].offset >= size)
        pinned_unref(map->at[--map->n].source);
    if (map->n > 0)
        map->at[map->n - 1] = extent_clip(map->at[map->n - 1], 0, size);
}

void extents_drop_before(struct extents *map, uint64_t offset)
{
    size_t n = extents_search(map, offset);

    for (size_t i = 0; i < n; i++)
        pinned_unref(map->at[i].source);
    map->n -= n;
    if (map->n == 0)
        return;
    memmove(map->at, map->at + n, map->n * sizeof(*map->at));
    map->at[0] = extent_clip(map->at[0], offset, UINT64_MAX);
}

static int redirect_one(struct extents *map, const struct extent *old, struct pinned *copy)
{
    uint64_t offset = old->offset, end = extent_end(old);
    int err = 0;

    while (err == 0 && offset < end) {
        size_t i = extents_search(map, offset);
        struct extent part;

        if (i == map->n || map->at[i].offset >= end)
            break;
        part = extent_clip(map->at[i], offset, end);
        if (same_mapping(&part, old))
            err = extents_put(map, (struct extent){part.offset, part.length, copy, part.offset});
        offset = extent_end(&part);
    }
    return err;
}

int extents_redirect(struct extents *map, const struct extents *old, struct pinned *copy)
{
    int err = 0;

    for (size_t i = 0; err == 0 && i < old->n; i++)
        err = redirect_one(map, &old->at[i], copy);
    return err;
}
