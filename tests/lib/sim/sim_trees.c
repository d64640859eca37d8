/* sim_trees.c - inspects the block trees in a memory store. */
#include "tests/lib/sim/sim_trees.h"

#include <assert.h>

#include "common/proto/record.h"

bool sim_refs_contain(struct span refs, struct block_ref ref)
{
    for (unsigned i = 0; i < block_n_refs(refs); i++) {
        if (block_ref_eq(block_ref_at(refs, i), ref))
            return true;
    }
    return false;
}

bool sim_block_read(struct store *s, struct block_ref ref, struct buf *out)
{
    uint8_t bytes[BLOCK_LEN_MAX];
    int len;
    int err = s->ops->blocks_get(s, &ref, 1, bytes, &len);

    assert(err == 0);
    if (len > 0)
        buf_add(out, bytes, (size_t)len);
    return len > 0;
}

/* Reads an index block's references. A data block has none, nor has one that fails to verify. */
static bool read_children(struct store *s, struct block_ref ref, struct buf *out)
{
    bool intact;

    buf_clear(out);
    intact = sim_block_read(s, ref, out) && block_verify(ref, buf_span(out)) == 0;
    if (!intact || ref.level == 0)
        buf_clear(out);
    return intact;
}

static void add_ref(struct buf *refs, struct block_ref ref)
{
    if (!block_is_hole(ref) && !sim_refs_contain(buf_span(refs), ref))
        block_ref_encode(refs, ref);
}

bool sim_tree_collect(struct store *s, struct block_ref root, struct buf *refs)
{
    unsigned next = block_n_refs(buf_span(refs));
    struct buf children = {0};
    bool intact = true;

    for (add_ref(refs, root); next < block_n_refs(buf_span(refs)); next++) {
        intact &= read_children(s, block_ref_at(buf_span(refs), next), &children);
        for (unsigned i = 0; i < block_n_refs(buf_span(&children)); i++)
            add_ref(refs, block_ref_at(buf_span(&children), i));
    }
    buf_fini(&children);
    return intact;
}

static struct buf list_roots(struct store *s)
{
    struct buf roots = {0};
    struct store_iter *it;
    int err = s->ops->iter_new(s, &it);

    assert(err == 0);
    for (s->ops->iter_seek(it, span_of(NULL, 0)); s->ops->iter_valid(it); s->ops->iter_next(it)) {
        struct record rec;

        if (record_decode(s->ops->iter_record(it), s->ops->iter_key(it), &rec) == 0)
            add_ref(&roots, rec.root);
    }
    s->ops->iter_free(it);
    return roots;
}

/* Advances to the next stored block. Returns false at the end. */
static bool next_block(struct store *s, struct block_ref *ref)
{
    int n = s->ops->blocks_list(s, *ref, ref, 1);

    assert(n >= 0);
    return n == 1;
}

static bool has_all(struct store *s, struct span refs, struct span lost)
{
    bool has = true;

    for (unsigned i = 0; has && i < block_n_refs(refs); i++) {
        struct block_ref ref = block_ref_at(refs, i);

        if (!block_is_hole(ref) && !sim_refs_contain(lost, ref)) {
            int err = s->ops->blocks_has(s, &ref, 1, &has);

            assert(err == 0);
        }
    }
    return has;
}

bool sim_trees_closed(struct store *s, struct span lost, struct err *why)
{
    struct buf refs = list_roots(s);
    struct block_ref index = {.level = 1};
    bool closed = has_all(s, buf_span(&refs), lost);

    if (!closed)
        err_set(why, 0, "the root of a record is missing");
    while (closed && next_block(s, &index)) {
        (void)read_children(s, index, &refs);
        closed = has_all(s, buf_span(&refs), lost);
        if (!closed)
            err_set(why, 0, "a child of a block of level %u is missing", index.level);
    }
    buf_fini(&refs);
    return closed;
}

unsigned sim_trees_n_garbage(struct store *s)
{
    struct buf roots = list_roots(s), live = {0};
    struct block_ref ref = BLOCK_HOLE;
    unsigned n = 0;

    for (unsigned i = 0; i < block_n_refs(buf_span(&roots)); i++)
        (void)sim_tree_collect(s, block_ref_at(buf_span(&roots), i), &live);
    while (next_block(s, &ref))
        n += !sim_refs_contain(buf_span(&live), ref);
    buf_fini(&roots);
    buf_fini(&live);
    return n;
}
