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

int value_pin(const struct trie_node *n, const struct change *c, struct pinned **out)
{
    struct pinned *below = NULL;
    int err = 0;

    if (c == NULL) {
        /* A base that another client has replaced may have expired. */
        if (n->known != KNOWN_RECORD)
            return -ENODATA;
        *out = pinned_ref(n->stored->value != NULL ? n->stored->value : n->stored->tree);
        return *out != NULL ? 0 : -ENODATA;
    }
    if (c->keep > 0)
        err = value_pin(n, c->earlier, &below);
    if (err < 0)
        return err;
    *out = pinned_of_patch(&(struct patch){c->keep, c->rec.rec.size, c->extents.at, c->extents.n},
                           below);
    pinned_unref(below);
    return *out != NULL ? 0 : -ENOMEM;
}

/* Without memory there is no lease, and reads wait for the changes to be stored. */
void value_lease_base(struct keycache *kc, struct trie_node *n)
{
    const struct change *first = n->change;
    struct stored *s = n->stored;

    if (first == NULL || s == NULL || s->tree != NULL || !record_is_tree(&s->rec.rec))
        return;
    while (first->earlier != NULL)
        first = first->earlier;
    if (first->keep > 0 && moves_in_the_way(kc, buf_span(&first->key)) == 0)
        (void)pinned_of_tree(kc->opts.client, buf_span(&first->key), s->rec.rec.root,
                             s->rec.rec.size, &s->tree);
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

/* A flat value may be replaced before the patch is stored. */
static bool can_wait(const struct patch *patch)
{
    for (size_t i = 0; i < patch->n_extents; i++) {
        const struct extent *e = &patch->extents[i];

        if (e->source != NULL && e->source->kind == PINNED_FLAT)
            return false;
    }
    return true;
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

struct volume revision_volume(const struct revision *r)
{
    size_t overhead = r->rec.rec.attrs.len + r->extents.n * sizeof(struct extent);
    struct volume v = {1, overhead, overhead};

    for (size_t i = 0; i < r->extents.n; i++) {
        const struct extent *e = &r->extents.at[i];

        v.n_bytes += e->source != NULL ? e->length : 0;
        v.memory_bytes += min_u64(e->length, pinned_memory(e->source));
    }
    return v;
}

void revision_fini(struct revision *r)
{
    record_copy_fini(&r->rec);
    extents_fini(&r->extents);
}

/* --- changes --- */

int change_reserve(struct change *c, const struct revision *r)
{
    return r->extents.n > 0 ? extents_reserve(&c->extents, c->extents.n + 2 * r->extents.n + 2) : 0;
}

/* Bytes that a later patch covers go on counting, since their buffer may still be referenced. */
void change_merge(struct change *c, struct revision *r)
{
    struct volume volume = revision_volume(r);
    struct record_copy old = c->rec;
    int err;

    if (r->keep > 0) {
        volume.n_bytes += c->volume.n_bytes - old.rec.attrs.len;
        volume.memory_bytes += c->volume.memory_bytes - old.rec.attrs.len;
    }
    c->volume = volume;
    c->keep = min_u64(c->keep, r->keep);
    extents_truncate(&c->extents, r->keep);
    err = put_all(&c->extents, r->extents.at, r->extents.n);
    assert(err == 0);
    c->rec = r->rec;
    r->rec = old;
    assert(c->extents.n == 0 || extent_end(&c->extents.at[c->extents.n - 1]) <= c->rec.rec.size);
}
