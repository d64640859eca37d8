/* test_tree_builder.c - chains of random patches, against a model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/minmax.h"
#include "common/client/blocks/tree.h"
#include "common/client/blocks/tree_builder.h"
#include "tests/lib/models/sparse.h"

#define N_SEEDS 40u
#define N_VERSIONS 16u
#define FLAT_SIZE_MAX (6u << 20)

struct run {
    struct rng rng;
    struct block_pool disk; /* every block that was built */
    struct sparse models[N_VERSIONS];
    struct pinned *versions[N_VERSIONS];
};

/* Stores a batch as a replica does: only intact blocks, and only after their children. */
static void store(struct run *run, struct block_batch *batch)
{
    for (const struct block *b = batch->blocks; batch->n > 0; b++, batch->n--) {
        struct value copy;

        assert_int_equal(block_verify(b->ref, b->bytes), 0);
        for (unsigned i = 0; b->ref.level > 0 && i < BLOCK_FANOUT; i++) {
            struct block_ref child = block_ref_at(b->bytes, i);

            assert_true(block_is_hole(child) || block_map_find(&run->disk.held, child) != NULL);
        }
        assert_int_equal(value_copy(b->bytes, &copy), 0);
        assert_int_equal(block_map_add(&run->disk.held, b->ref, copy), 0);
        value_fini(&copy);
    }
    block_batch_fini(batch);
}

static void load_missing(struct run *run, struct block_pool *pool)
{
    assert_true(pool->n_missing > 0);
    while (pool->n_missing > 0) {
        struct block_ref ref = pool->missing[--pool->n_missing];
        struct value bytes;

        assert_int_equal(block_pool_get(&run->disk, ref, &bytes), 0);
        assert_int_equal(block_map_add(&pool->held, ref, bytes), 0);
    }
}

static struct value read_range(struct run *run, const struct pinned *s, uint64_t offset,
                               uint64_t length)
{
    struct value bytes;

    length = min_u64(length, s->size - offset);
    assert_int_equal(tree_read(&run->disk, s->root, offset, length, &bytes), 0);
    return bytes;
}

static struct pinned *build(struct run *run, const struct patch *patch, struct pinned *base)
{
    struct overlay overlay;
    struct tree_builder b = {.overlay = &overlay,
                             .series = block_series_of(rng_next(&run->rng), 0)};
    struct pinned *s = pinned_of_value((struct value){0});
    int status;

    assert_int_equal(overlay_init(&overlay, patch, base), 0);
    do {
        status = tree_builder_run(&b);
        assert_true(status >= 0);
        if (status == BUILDER_NEED_BLOCKS)
            load_missing(run, &b.pool);
        else if (status == BUILDER_NEED_WINDOW)
            b.window.bytes = read_range(run, b.window.source, b.window.offset, CHUNK_SIZE);
        else
            store(run, &b.batch);
    } while (status != BUILDER_DONE);
    assert_true(block_is_hole(b.root) || b.root.level == block_root_level(patch->size));
    s->size = patch->size;
    s->root = b.root;
    s->kind = s->size <= FLAT_SIZE_MAX && rng_chance(&run->rng, 200) ? PINNED_FLAT : PINNED_TREE;
    tree_builder_fini(&b);
    overlay_fini(&overlay);
    return s;
}

/* Compares every stored block; as the model's runs have no zeros, a count finds missing ones. */
static void check(struct run *run, const struct pinned *s, const struct sparse *model)
{
    uint64_t end = block_reach(BLOCK_LEVEL_MAX), n_bytes = 0;

    for (uint64_t at = 0;; at += BLOCK_LEN_MAX) {
        uint8_t block[BLOCK_LEN_MAX];
        size_t len;

        assert_int_equal(tree_seek(&run->disk, s->root, false, end, &at), 0);
        if (at == end)
            break;
        assert_true(at < s->size);
        len = min_u64(sizeof(block), s->size - at);
        assert_int_equal(tree_copy(&run->disk, s->root, at, sizeof(block), block), 0);
        assert_true(sparse_matches(model, at, span_of(block, len)));
        for (size_t i = 0; i < sizeof(block); i++)
            n_bytes += block[i] != 0;
    }
    for (size_t i = 0; i < model->n_runs; i++)
        n_bytes -= model->runs[i].length;
    assert_int_equal(n_bytes, 0);
}

static void run_chain(uint64_t seed, uint64_t size_max)
{
    struct run run = {.rng = {seed}};

    for (unsigned v = 1; v < N_VERSIONS; v++) {
        uint64_t other = rng_below(&run.rng, v);
        struct sparse_source source = {run.versions[other], other > 0 ? &run.models[other] : NULL};
        struct sparse_patch p = {0};

        sparse_patch_draw(&run.rng, &run.models[v - 1], source, size_max, &p);
        run.models[v] = sparse_patch_apply(&p, &run.models[v - 1]);
        run.versions[v] = build(&run, &p.patch, run.versions[v - 1]);
        check(&run, run.versions[v], &run.models[v]);
        sparse_patch_fini(&p);
    }
    for (unsigned v = 0; v < N_VERSIONS; v++) {
        pinned_unref(run.versions[v]);
        sparse_fini(&run.models[v]);
    }
    block_pool_clear(&run.disk);
}

static void trees_have_the_bytes_of_the_model(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < N_SEEDS; seed++) {
        run_chain(seed, 4ull * INLINE_VALUE_MAX);
        run_chain(seed, FLAT_SIZE_MAX);
        run_chain(seed, VALUE_SIZE_LIMIT);
    }
}

static void one_byte_of_the_largest_value_costs_one_path(void **state)
{
    struct sparse_patch p = {0};
    struct run run = {0};
    struct pinned *first;

    (void)state;
    sparse_patch_write(&p, (struct sparse_run){VALUE_SIZE_LIMIT - 1, 1, 0});
    first = build(&run, &p.patch, NULL);
    assert_int_equal(run.disk.held.by_ref.n, BLOCK_LEVEL_MAX + 1);
    p.patch.keep = VALUE_SIZE_LIMIT;
    p.extents[0].offset = 0;
    pinned_unref(build(&run, &p.patch, first));
    assert_int_equal(run.disk.held.by_ref.n, 2 * (BLOCK_LEVEL_MAX + 1));
    pinned_unref(first);
    sparse_patch_fini(&p);
    block_pool_clear(&run.disk);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(trees_have_the_bytes_of_the_model),
        cmocka_unit_test(one_byte_of_the_largest_value_costs_one_path),
    };

    return cmocka_run_group_tests_name("tree_builder", tests, NULL, NULL);
}
