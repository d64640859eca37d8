/*
 * tree_builder.c - builds a tree from left to right.
 *
 * At each offset it takes the largest subtree that starts there and needs no work: a hole, or one
 * that a source has. Failing that, it makes one data block. The reference goes into the open index
 * block above, which is closed in turn when it is full, like a carry in an addition.
 */
#include "common/client/blocks/tree_builder.h"

#include <errno.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/blocks/partial_block.h"
#include "common/client/blocks/tree.h"
#include "common/host/budgets.h"
#include "common/proto/encodings/delta.h"
#include "common/proto/encodings/sketch.h"

/* A little more than 4 MiB, which therefore fits one message at any alignment. */
#define FLUSH_DATA_BLOCKS 132u
#define FLUSH_BLOCKS 512u
#define SECTOR_LEN 512u
#define LOOK_AHEAD_UNITS 8192u
#define SMALL_BATCH_BLOCKS 8u /* these are never relayed */

static_assert((FLUSH_DATA_BLOCKS * BLOCK_LEN_MAX) + (FLUSH_BLOCKS + BLOCK_LEVEL_MAX) *
                                                        sizeof(struct block_ref) *
                                                        (BLOCK_FANOUT + 3) <=
                  BLOCK_LIST_LEN_MAX,
              "a batch fits a message");
static_assert(FLUSH_BLOCKS + BLOCK_LEVEL_MAX <= DELTA_BLOCKS_MAX, "and a delta list");

/* A subtree of the new value. */
struct unit {
    unsigned level;
    bool exists; /* as ref; otherwise it is a data block that must be made */
    struct block_ref ref;
};

/* Returns how many data blocks of its sources the builder loads at a time. */
static unsigned load_max(void)
{
    return (unsigned)(memory_budget(MEMORY_REWRITE) / BLOCK_LEN_MAX);
}

/* --- sharing ---------------------------------------------------------------------------------- */

/* Finds out whether the subtree of u->level at this offset exists already. */
static int find_existing(struct tree_builder *b, uint64_t at, struct unit *u)
{
    const struct overlay *l = b->overlay;
    uint64_t reach = block_reach(u->level), end = at + reach, from;
    size_t i = overlay_find(l, at);
    const struct extent *e = &l->extents[i];
    int err;

    u->ref = BLOCK_HOLE;
    u->exists = i == l->n || e->offset >= end;
    if (u->exists || e->source->kind != PINNED_TREE || e->offset > at ||
        (i + 1 < l->n && e[1].offset < end))
        return 0;
    /* An extent may stop short only at the end of its source, where that has zeros, too. */
    if (extent_end(e) < end && e->source_offset + e->length < e->source->size)
        return 0;
    from = extent_source_at(e, at);
    err = tree_find(&b->pool, e->source->root, u->level, from, &u->ref);
    if (err == 0 && from % reach != 0 && block_is_hole(u->ref)) /* it straddles two subtrees */
        err = tree_find(&b->pool, e->source->root, u->level, from + reach, &u->ref);
    u->exists = block_is_hole(u->ref) || (from % reach == 0 && u->ref.level == u->level);
    return err;
}

/* Chooses the unit that starts at this offset. Its level is set after -EAGAIN, too. */
static int plan(struct tree_builder *b, uint64_t at, struct unit *u)
{
    u->level = block_root_level(b->overlay->size);
    while (at % block_reach(u->level) != 0)
        u->level--;
    for (;; u->level--) {
        int err = find_existing(b, at, u);

        if (err < 0 || u->exists || u->level == 0)
            return err;
    }
}

/*
 * Borrows the references of the subtrees of this level from `at` on that a source has side by side.
 * A small patch shares whole index blocks but for one child, and so need not plan each of them. The
 * run stops before the last child of the open index block, which closes it.
 */
static struct span shared_run(struct tree_builder *b, uint64_t at, unsigned level)
{
    const struct overlay *l = b->overlay;
    const struct extent *e = &l->extents[overlay_find(l, at)];
    uint64_t reach = block_reach(level), slot = at / reach % BLOCK_FANOUT, from, first, n;
    struct block_ref parent;
    struct value index;

    if (slot == 0 || e == l->extents + l->n || e->offset > at || e->source->kind != PINNED_TREE)
        return (struct span){0};
    from = extent_source_at(e, at);
    first = from / reach % BLOCK_FANOUT;
    n = min_u64((min_u64(extent_end(e), l->size - 1) - at) / reach, BLOCK_FANOUT - 1 - slot);
    if (n == 0 || from % reach != 0 ||
        tree_find(&b->pool, e->source->root, level + 1, from, &parent) < 0 ||
        parent.level != level + 1 || block_pool_get(&b->pool, parent, &index) < 0 ||
        first >= block_n_refs(value_span(index)))
        return (struct span){0};
    n = min_u64(n, block_n_refs(value_span(index)) - first);
    return span_of(index.data + first * sizeof(parent), n * sizeof(parent));
}

/* --- planning data blocks --------------------------------------------------------------------- */

/* True if a delta saves enough. Each replica is sent it, while a relayed block is sent once. */
static bool is_short_delta(size_t changed_len, size_t len, unsigned n_copies)
{
    return changed_len <= len - len / 4 && changed_len * n_copies <= len;
}

/* A data block that can be made from the sketch of its origin. */
struct partial_plan {
    uint32_t parts; /* that change */
    struct block_ref origin;
    struct value sketch; /* borrowed */
};

/* Returns 1 if the block at this offset is such a one, and else 0, -EAGAIN or -ENOMEM. */
static int plan_partial(struct tree_builder *b, uint64_t at, struct partial_plan *p)
{
    int err;

    p->parts = b->deltas == DELTAS_ALL ? partial_block_parts(b->overlay, at) : 0;
    if (p->parts == 0 || !is_short_delta((size_t)__builtin_popcount(p->parts) * PART_LEN,
                                         BLOCK_LEN_MAX, b->n_replicas))
        return 0;
    err = tree_find(&b->pool, b->overlay->base, 0, at, &p->origin);
    if (err < 0 || block_is_hole(p->origin))
        return err;
    err = block_pool_get_excerpt(&b->pool, p->origin, at, ALL_PARTS, &p->sketch);
    return err == -EEXIST ? 0 : err < 0 ? err : 1;
}

/* Lists the blocks that are missing for the data block at this offset. */
static void request_sources(struct tree_builder *b, uint64_t at)
{
    const struct overlay *l = b->overlay;
    uint64_t end = at + BLOCK_LEN_MAX;

    if (plan_partial(b, at, &(struct partial_plan){0}) != 0)
        return;
    for (size_t i = overlay_find(l, at); i < l->n && l->extents[i].offset < end; i++) {
        const struct extent *e = &l->extents[i];
        uint64_t from = max_u64(at, e->offset);

        if (e->source->kind == PINNED_TREE)
            (void)tree_copy(&b->pool, e->source->root, extent_source_at(e, from),
                            min_u64(end, extent_end(e)) - from, NULL);
    }
}

/* Lists what the next units will miss, so that one request serves many of them. */
static void look_ahead(struct tree_builder *b)
{
    uint64_t at = b->at;
    unsigned n_data = 0;
    struct unit u;

    for (unsigned i = 0; i < LOOK_AHEAD_UNITS && at < b->overlay->size; i++) {
        if (plan(b, at, &u) == 0 && !u.exists) {
            request_sources(b, at);
            n_data++;
        }
        if (b->pool.n_missing == BLOCK_FETCH_MAX || n_data == load_max())
            break;
        at += block_reach(u.level);
        at += block_reach(u.level) * block_n_refs(shared_run(b, at, u.level));
    }
}

/* --- data blocks ------------------------------------------------------------------------------ */

/* Borrows what is in memory of a local or flat source from offset on, which may be nothing. */
static struct value in_memory(const struct tree_builder *b, const struct pinned *source,
                              uint64_t offset)
{
    struct value v = source->bytes;

    if (source == b->window.source && offset >= b->window.offset) {
        v = b->window.bytes;
        offset -= b->window.offset;
    }
    return offset < v.len ? (struct value){v.blob, v.data + offset, v.len - offset}
                          : (struct value){0};
}

/* Copies e's bytes from b->filled up to `end` into b->assembly. -ENODATA: needs a window. */
static int fill_from(struct tree_builder *b, const struct extent *e, uint64_t end)
{
    while (b->filled < end) {
        uint8_t *to = b->assembly->data + (b->filled - b->at);
        uint64_t from = extent_source_at(e, b->filled), n = end - b->filled;
        struct value bytes = in_memory(b, e->source, from);

        if (e->source->kind == PINNED_TREE) {
            int err = tree_copy(&b->pool, e->source->root, from, n, to);

            if (err < 0)
                return err;
        } else if (bytes.len > 0) {
            n = min_u64(n, bytes.len);
            memcpy(to, bytes.data, n);
        } else {
            value_fini(&b->window.bytes);
            b->window.source = e->source;
            b->window.offset = from - from % CHUNK_SIZE;
            return -ENODATA;
        }
        b->filled += n;
    }
    return 0;
}

/* Returns the length without the empty sectors at the end, as in a log that was preallocated. */
static size_t trimmed_len(const uint8_t *data, size_t len)
{
    static const uint8_t empty[SECTOR_LEN];

    while (len >= SECTOR_LEN && memcmp(data + len - SECTOR_LEN, empty, SECTOR_LEN) == 0)
        len -= SECTOR_LEN;
    return len;
}

/* Assembles the block from its extents. After an error it continues where it stopped. */
static int assemble(struct tree_builder *b, size_t len, struct value *out)
{
    const struct overlay *l = b->overlay;
    uint64_t end = b->at + len;

    if (b->assembly == NULL) {
        b->assembly = blob_new(len);
        if (b->assembly == NULL)
            return -ENOMEM;
        memset(b->assembly->data, 0, len);
        b->filled = b->at;
    }
    for (size_t i = overlay_find(l, b->filled); i < l->n && l->extents[i].offset < end; i++) {
        const struct extent *e = &l->extents[i];
        int err;

        b->filled = max_u64(b->filled, e->offset);
        err = fill_from(b, e, min_u64(end, extent_end(e)));
        if (err < 0)
            return err;
    }
    len = trimmed_len(b->assembly->data, b->filled - b->at);
    *out = (struct value){b->assembly, b->assembly->data, len};
    b->assembly = NULL;
    return 0;
}

/* Returns the block that the base has in this place. It is only a hint, and not worth a request. */
static struct block_ref origin_of(struct tree_builder *b, unsigned level)
{
    struct block_ref ref = BLOCK_HOLE;

    (void)tree_find(&b->pool, b->overlay->base, level, b->at, &ref);
    b->pool.n_missing = 0;
    return ref.level == level ? ref : BLOCK_HOLE;
}

/* Makes the block a delta if its origin is at hand, and that pays. */
static void compare_with_origin(struct tree_builder *b, struct block *made)
{
    bool is_read = made->ref.level == 0 && !block_is_hole(made->origin);
    bool is_direct = made->ref.level > 0 || b->batch.n < SMALL_BATCH_BLOCKS;
    struct value origin = {0};

    if ((is_read && b->deltas == DELTAS_ON_TRIAL && b->n_deltas >= READ_TIME_TRIAL_BLOCKS) ||
        (!block_is_hole(made->origin) && !block_pool_peek(&b->pool, made->origin, &origin)))
        return;
    made->unchanged = delta_compare(made->ref.level, value_span(origin), made->bytes);
    if (is_short_delta(delta_changed_len(made), made->bytes.len, is_direct ? 1 : b->n_replicas))
        b->n_deltas += is_read;
    else
        made->unchanged = 0;
}

/*
 * Names a block and adds it to the batch, unless it is a hole. Takes the bytes. is_patched: some of
 * them may be the base's.
 */
static int emit(struct tree_builder *b, unsigned level, bool is_patched, struct value bytes,
                struct block_ref *out)
{
    bool may_be_delta = is_patched && b->deltas != DELTAS_NONE;
    struct block made = {.bytes = value_span(bytes)};
    int err = 0;

    if (!block_is_zeros(made.bytes)) {
        made.ref = block_name(&b->series, level, made.bytes);
        if (level > 0 || may_be_delta)
            made.origin = origin_of(b, level);
        if (may_be_delta)
            compare_with_origin(b, &made);
        err = block_batch_add_block(&b->batch, &made, bytes);
    }
    *out = made.ref;
    value_fini(&bytes);
    return err;
}

static int emit_partial(struct tree_builder *b, const struct partial_plan *p, struct block_ref *out)
{
    struct block made = {
        .origin = p->origin, .unchanged = delta_slots_of_parts(~p->parts), .is_partial = true};
    struct blob *bytes = blob_new(BLOCK_LEN_MAX);
    uint8_t sketch[SKETCH_LEN];
    int err;

    if (bytes == NULL)
        return -ENOMEM;
    memset(bytes->data, 0, BLOCK_LEN_MAX);
    memcpy(sketch, p->sketch.data, SKETCH_LEN);
    partial_block_make(b->overlay, b->at, p->parts, bytes->data, sketch);
    *out = made.ref = block_name_by_sum(&b->series, sketch_checksum(sketch));
    if (b->pool.cache != NULL) /* the same places tend to be patched again */
        tree_cache_put_sketch(b->pool.cache, made.ref, sketch);
    err = block_batch_add_block(&b->batch, &made, (struct value){bytes, bytes->data, bytes->len});
    blob_unref(bytes);
    b->n_made++;
    b->n_loaded++;
    return err;
}

static int make_data_block(struct tree_builder *b, struct block_ref *out)
{
    const struct extent *e = &b->overlay->extents[overlay_find(b->overlay, b->at)];
    size_t len = min_u64(BLOCK_LEN_MAX, b->overlay->size - b->at);
    struct value bytes = {0};
    struct partial_plan partial;
    int err = b->assembly == NULL ? plan_partial(b, b->at, &partial) : 0;
    bool is_patched;

    if (err != 0)
        return err < 0 ? err : emit_partial(b, &partial, out);
    if (b->assembly == NULL && e->offset <= b->at && extent_end(e) >= b->at + len)
        bytes = in_memory(b, e->source, extent_source_at(e, b->at));
    is_patched = bytes.len < len;
    if (is_patched)
        err = assemble(b, len, &bytes);
    else
        bytes = value_slice(bytes, 0, len);
    if (err < 0)
        return err;
    b->n_made++;
    b->n_loaded += e->source->kind == PINNED_TREE;
    return emit(b, 0, is_patched, bytes, out);
}

/* --- index blocks ----------------------------------------------------------------------------- */

static int close_index_block(struct tree_builder *b, unsigned level, struct block_ref *out)
{
    struct block_ref *children = b->open[level - 1];
    unsigned n = BLOCK_FANOUT;
    struct value bytes;

    while (n > 0 && block_is_hole(children[n - 1]))
        n--;
    if (value_copy(span_of(children, n * sizeof(*children)), &bytes) < 0)
        return -ENOMEM;
    memset(children, 0, n * sizeof(*children));
    return emit(b, level, true, bytes, out);
}

/* Adds the unit at b->at to the tree, and moves past it. */
static int advance(struct tree_builder *b, struct unit u)
{
    uint64_t size = b->overlay->size, end = b->at + block_reach(u.level);
    unsigned top = block_root_level(size);
    int err = 0;

    for (; u.level < top && err == 0; u.level++) {
        b->open[u.level][b->at / block_reach(u.level) % BLOCK_FANOUT] = u.ref;
        if (end < size && end % block_reach(u.level + 1) != 0)
            break;
        err = close_index_block(b, u.level + 1, &u.ref);
    }
    if (u.level == top)
        b->root = u.ref;
    b->at = end;
    return err;
}

static void advance_over_shared(struct tree_builder *b, unsigned level)
{
    struct span run = shared_run(b, b->at, level);
    uint64_t reach = block_reach(level);

    if (run.len > 0)
        memcpy(&b->open[level][b->at / reach % BLOCK_FANOUT], run.data, run.len);
    b->at += reach * block_n_refs(run);
}

int tree_builder_run(struct tree_builder *b)
{
    while (b->at < b->overlay->size) {
        struct unit u = {0};
        int err;

        if (b->n_made >= FLUSH_DATA_BLOCKS || b->batch.n >= FLUSH_BLOCKS ||
            b->n_loaded >= load_max() * FLUSH_DATA_BLOCKS / BLOCK_FETCH_MAX) {
            b->n_made = b->n_loaded = 0;
            return BUILDER_FLUSH;
        }
        err = plan(b, b->at, &u);
        if (err == 0 && !u.exists)
            err = make_data_block(b, &u.ref);
        if (err == 0)
            err = advance(b, u);
        if (err == 0)
            advance_over_shared(b, u.level);
        if (err == -EAGAIN) {
            look_ahead(b);
            return BUILDER_NEED_BLOCKS;
        }
        if (err < 0)
            return err == -ENODATA ? BUILDER_NEED_WINDOW : err;
        block_pool_trim(&b->pool, 2 * memory_budget(MEMORY_REWRITE));
    }
    return BUILDER_DONE;
}

void tree_builder_orphans(const struct tree_builder *b, struct buf *refs)
{
    for (unsigned level = 0; level < BLOCK_LEVEL_MAX; level++)
        for (unsigned i = 0; i < BLOCK_FANOUT; i++)
            if (!block_is_hole(b->open[level][i]))
                block_ref_encode(refs, b->open[level][i]);
}

void tree_builder_fini(struct tree_builder *b)
{
    block_pool_clear(&b->pool);
    block_batch_fini(&b->batch);
    value_fini(&b->window.bytes);
    blob_unref(b->assembly);
}
