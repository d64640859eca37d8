/*
 * value.c - the values of unstored changes.
 *
 * A value of up to INLINE_VALUE_MAX is joined at each change, so its record is the one that will be
 * stored. A larger one stays a patch, whose cost does not depend on the size of the file.
 */
#include "common/keycache/impl.h"

#include <endian.h>

#include "common/base/minmax.h"
#include "common/client/blocks/overlay.h"

#define STAGED_PER_BYTE 4096U
#define PATCH_LEN_MAX ((uint64_t)64 << 30)

static int put_all(struct extents *map, const struct extent *extents, size_t n)
{
    int err = 0;

    for (size_t i = 0; err == 0 && i < n; i++)
        err = extents_put(map, extents[i]);
    return err;
}

int value_map(const struct trie_node *n, const struct change *c, struct extents *out)
{
    const struct stored *s = n->stored;
    int err = 0;

    if (c == NULL) {
        if (s == NULL || s->rec.rec.size == 0)
            return 0;
        if (s->value == NULL)
            return -ENODATA;
        return extents_put(out, (struct extent){.length = s->rec.rec.size, .source = s->value});
    }
    if (c->keep > 0)
        err = value_map(n, c->earlier, out);
    extents_truncate(out, c->keep);
    return err < 0 ? err : put_all(out, c->extents.at, c->extents.n);
}

/* The result references no longer buffer than itself. */
static int join(const struct extents *map, uint64_t size, struct pinned **out)
{
    struct patch patch = {.size = size, .extents = map->at, .n_extents = map->n};
    struct value bytes = {0}, copy = {0};
    struct overlay resolved;
    int err;

    *out = NULL;
    if (size == 0)
        return 0;
    if (size > CACHED_VALUE_MAX)
        return -ENODATA;
    err = overlay_init(&resolved, &patch, NULL);
    if (err == 0 && overlay_bytes_from(&resolved, PINNED_TREE) > 0)
        err = -ENODATA;
    if (err == 0)
        err = overlay_join(&resolved, &bytes);
    if (err == 0 && bytes.blob->len > size)
        err = value_copy(value_span(bytes), &copy);
    if (err == 0 && (*out = pinned_of_value(copy.len > 0 ? copy : bytes)) == NULL)
        err = -ENOMEM;
    overlay_fini(&resolved);
    value_fini(&bytes);
    value_fini(&copy);
    return err;
}

int value_join(const struct trie_node *n, const struct change *c, struct pinned **out)
{
    const struct record *rec = c != NULL ? &c->rec.rec : &n->stored->rec.rec;
    struct extents map = {0};
    int err = rec->size > CACHED_VALUE_MAX ? -ENODATA : value_map(n, c, &map);

    if (err == 0)
        err = join(&map, rec->size, out);
    extents_fini(&map);
    return err;
}

/* --- revisions --- */

/* Identifies a value that has no tree yet, and counts no fewer data blocks than that will have. */
static struct block_ref made_up_root(struct keycache *kc, const struct record *cur,
                                     const struct patch *patch)
{
    struct block_ref root = {.level = (uint8_t)block_root_level(patch->size)};
    uint64_t holes = record_is_tree(cur) ? block_hole_len(cur->root, cur->size) : 0;
    uint64_t n_blocks =
        (min_u64(cur->size - holes, patch->keep) + BLOCK_LEN_MAX - 1) / BLOCK_LEN_MAX;
    uint64_t name = keycache_random(kc);
    uint32_t n_data;

    for (size_t i = 0; i < patch->n_extents; i++) {
        const struct extent *e = &patch->extents[i];

        if (e->source != NULL)
            n_blocks += (extent_end(e) - 1) / BLOCK_LEN_MAX - e->offset / BLOCK_LEN_MAX + 1;
    }
    n_data = htole32((uint32_t)min_u64(n_blocks, (patch->size - 1) / BLOCK_LEN_MAX + 1));
    memcpy(root.index.n_data, &n_data, sizeof(n_data));
    memcpy(root.index.series, &name, sizeof(root.index.series));
    memcpy(root.sum, &name, sizeof(name));
    return root;
}

static int join_small(struct revision *r, uint64_t size, struct buf *sums)
{
    struct pinned *whole;
    struct value bytes;
    int err = join(&r->extents, size, &whole);

    extents_truncate(&r->extents, 0);
    if (err == 0 && whole != NULL && pinned_bytes(whole, &bytes)) {
        record_sums(sums, value_span(bytes));
        err = extents_put(&r->extents, (struct extent){.length = size, .source = whole});
    }
    pinned_unref(whole);
    return err < 0 ? err : sums->err;
}

/* A flat value of format 1 may be replaced before the patch is stored. */
static bool can_wait(const struct patch *patch)
{
    uint64_t len = 0;

    for (size_t i = 0; i < patch->n_extents; i++) {
        const struct extent *e = &patch->extents[i];

        if (e->source != NULL && e->source->kind == PINNED_FLAT)
            return false;
        len += e->source != NULL ? e->length : 0;
    }
    return len <= PATCH_LEN_MAX;
}

int revision_patch(struct keycache *kc, struct revision *r, struct record rec,
                   const struct patch *patch)
{
    const struct record *cur = node_record(r->node, r->node->known);
    bool is_small = patch->size <= INLINE_VALUE_MAX;
    struct buf sums = {0};
    int err = can_wait(patch) ? 0 : -ENODATA;

    r->keep = min_u64(min_u64(patch->keep, patch->size), cur->size);
    rec.size = patch->size;
    if (r->keep == cur->size && rec.size == cur->size && patch->n_extents == 0) {
        rec.flags = cur->flags & RECORD_TREE;
        rec.root = cur->root;
        rec.sums = cur->sums;
        return record_copy(&rec, &r->rec);
    }
    if (err == 0 && r->keep > 0 && (is_small || !record_is_tree(cur))) {
        err = value_map(r->node, r->node->change, &r->extents);
        extents_truncate(&r->extents, r->keep);
        r->keep = 0;
    }
    if (err == 0)
        err = put_all(&r->extents, patch->extents, patch->n_extents);
    if (err == 0 && is_small)
        err = join_small(r, rec.size, &sums);
    rec.flags = is_small ? 0 : RECORD_TREE;
    rec.root = is_small ? BLOCK_HOLE : made_up_root(kc, cur, patch);
    rec.sums = buf_span(&sums);
    if (err == 0)
        err = record_copy(&rec, &r->rec);
    buf_fini(&sums);
    return err;
}

void revision_fini(struct revision *r)
{
    record_copy_fini(&r->rec);
    extents_fini(&r->extents);
}

int change_reserve(struct change *c, const struct revision *r)
{
    return extents_reserve(&c->extents, c->extents.n + 2 * r->extents.n + 2);
}

/* Staged bytes count a little, so that a journal can hold them all. */
static size_t cost_of(const struct extent *e)
{
    struct value bytes;

    if (e->source == NULL)
        return sizeof(*e);
    return sizeof(*e) + (pinned_bytes(e->source, &bytes) ? e->length : e->length / STAGED_PER_BYTE);
}

void change_merge(struct change *c, struct revision *r)
{
    struct record_copy old = c->rec;

    c->n_bytes = (r->keep > 0 ? c->n_bytes - old.rec.attrs.len : 0) + r->rec.rec.attrs.len;
    for (size_t i = 0; i < r->extents.n; i++)
        c->n_bytes += cost_of(&r->extents.at[i]);
    c->keep = min_u64(c->keep, r->keep);
    extents_truncate(&c->extents, r->keep);
    (void)put_all(&c->extents, r->extents.at, r->extents.n);
    c->rec = r->rec;
    r->rec = old;
}
