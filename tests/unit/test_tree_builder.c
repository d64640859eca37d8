/* test_tree_builder.c - chains of random patches, against a model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "common/base/minmax.h"
#include "common/client/blocks/tree.h"
#include "common/client/blocks/tree_builder.h"
#include "common/proto/encodings/delta.h"
#include "common/proto/encodings/sketch.h"
#include "tests/lib/models/sparse.h"

#define N_SEEDS 40u
#define N_VERSIONS 16u
#define FLAT_SIZE_MAX (6u << 20)

struct run {
    struct rng rng;
    struct block_pool disk; /* every block that was built */
    struct sparse models[N_VERSIONS];
    struct pinned *versions[N_VERSIONS];
    enum delta_use deltas;
    struct block_batch last; /* the last batch that was stored */
};

static unsigned n_deltas, n_partial;

static int lend_origin(void *arg, struct block_ref origin, struct span *out)
{
    struct run *run = arg;
    struct value bytes;

    assert_true(block_pool_peek(&run->disk, origin, &bytes));
    *out = value_span(bytes);
    return 0;
}

/* Returns the block list that a replica gets from the batch. */
static struct buf receive(struct run *run, const struct block_batch *batch)
{
    size_t expanded_len = block_batch_expanded_len(batch);
    struct buf sent = {0}, list = {0};
    struct rope body = {0};

    assert_int_equal(block_batch_encode(batch, &body), 0);
    for (size_t i = 0; i < body.n; i++)
        buf_add_span(&sent, value_span(body.pieces[i]));
    rope_fini(&body);
    if (expanded_len == 0)
        return sent;
    assert_int_equal(delta_list_expand(buf_span(&sent), lend_origin, run,
                                       buf_reserve(&list, expanded_len), expanded_len),
                     0);
    list.len = expanded_len;
    buf_fini(&sent);
    return list;
}

/* A replica that cannot expand the deltas must get the same list. */
static void check_completion(struct run *run, const struct block_batch *batch, struct span list)
{
    struct block_batch whole = {0};
    struct buf again;

    for (unsigned i = 0; i < batch->n; i++) {
        struct span origin = {0};

        n_deltas += batch->blocks[i].unchanged != 0;
        n_partial += batch->blocks[i].is_partial;
        if (batch->blocks[i].is_partial)
            (void)lend_origin(run, batch->blocks[i].origin, &origin);
        assert_int_equal(block_batch_add_whole(&whole, batch, i, origin), 0);
    }
    assert_int_equal(block_batch_expanded_len(&whole), 0);
    again = receive(run, &whole);
    assert_true(span_eq(buf_span(&again), list));
    buf_fini(&again);
    block_batch_fini(&whole);
}

/* Stores a batch as a replica does: only intact blocks, and only after their children. */
static void store(struct run *run, struct block_batch *batch)
{
    struct buf received = receive(run, batch);
    struct block_list list;
    struct block b;

    check_completion(run, batch, buf_span(&received));
    assert_int_equal(block_list_open(buf_span(&received), &list), 0);
    assert_int_equal(list.n, batch->n);
    while (block_list_next(&list, &b)) {
        struct value copy;

        assert_int_equal(block_verify(b.ref, b.bytes), 0);
        for (unsigned i = 0; b.ref.level > 0 && i < BLOCK_FANOUT; i++) {
            struct block_ref child = block_ref_at(b.bytes, i);

            assert_true(block_is_hole(child) || block_map_find(&run->disk.held, child) != NULL);
        }
        assert_int_equal(value_copy(b.bytes, &copy), 0);
        assert_int_equal(block_map_add(&run->disk.held, b.ref, copy), 0);
        value_fini(&copy);
    }
    buf_fini(&received);
    block_batch_fini(&run->last);
    run->last = *batch;
    *batch = (struct block_batch){0};
}

static void load_missing(struct run *run, struct block_pool *pool)
{
    static uint8_t excerpts[BLOCK_FETCH_MAX][SKETCH_LEN];
    struct block blocks[BLOCK_FETCH_MAX];
    struct buf list = {0};
    struct value response;

    assert_true(pool->n_missing > 0);
    for (unsigned i = 0; i < pool->n_missing; i++) {
        blocks[i] = (struct block){.ref = pool->missing[i]};
        (void)lend_origin(run, blocks[i].ref, &blocks[i].bytes);
        if (pool->omitted == ALL_PARTS && blocks[i].bytes.len == BLOCK_LEN_MAX) {
            excerpt_make(blocks[i].bytes.data, ALL_PARTS, excerpts[i]);
            blocks[i].bytes = span_of(excerpts[i], SKETCH_LEN);
        }
    }
    block_list_encode(&list, blocks, pool->n_missing);
    assert_int_equal(value_copy(buf_span(&list), &response), 0);
    assert_int_equal(block_pool_add_list(pool, response), 0);
    assert_int_equal(pool->n_missing, 0);
    value_fini(&response);
    buf_fini(&list);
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
                             .series = block_series_of(rng_next(&run->rng), 0),
                             .deltas = run->deltas,
                             .n_replicas = 3};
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

static void run_fini(struct run *run)
{
    block_pool_clear(&run->disk);
    block_batch_fini(&run->last);
}

static void run_chain(uint64_t seed, uint64_t size_max)
{
    struct run run = {.rng = {seed}, .deltas = (enum delta_use)(seed % (DELTAS_ALL + 1))};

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
    run_fini(&run);
}

static void trees_have_the_bytes_of_the_model(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < N_SEEDS; seed++) {
        run_chain(seed, 4ull * INLINE_VALUE_MAX);
        run_chain(seed, FLAT_SIZE_MAX);
        run_chain(seed, VALUE_SIZE_LIMIT);
    }
    assert_true(n_partial > 0 && n_deltas > n_partial);
}

/* Replaces *value by a tree with these bytes changed. */
static void patch_tree(struct run *run, struct pinned **value, uint64_t offset, struct value bytes)
{
    struct extent e = {.offset = offset, .length = bytes.len, .source = pinned_of_value(bytes)};
    struct pinned *base = *value;
    struct patch patch = {.keep = pinned_size(base),
                          .size = max_u64(pinned_size(base), offset + bytes.len),
                          .extents = &e,
                          .n_extents = 1};

    *value = build(run, &patch, base);
    (*value)->kind = PINNED_TREE;
    pinned_unref(e.source);
    pinned_unref(base);
}

static void fill_tree(struct run *run, struct pinned **value, uint64_t offset, size_t len, int byte)
{
    struct blob *bytes = blob_new(len);

    memset(bytes->data, byte, len);
    patch_tree(run, value, offset, (struct value){bytes, bytes->data, len});
    blob_unref(bytes);
}

static void a_merged_delta_needs_no_block_of_the_skipped_batch(void **state)
{
    struct run run = {.deltas = DELTAS_ALL}, behind = {0};
    struct block_batch first, earlier, merged = {0};
    struct pinned *value = NULL;

    (void)state;
    fill_tree(&run, &value, 0, (size_t)4 * BLOCK_LEN_MAX, 'a');
    first = run.last;
    run.last = (struct block_batch){0};
    fill_tree(&run, &value, 1024, 4096, 'b');
    earlier = run.last;
    run.last = (struct block_batch){0};
    fill_tree(&run, &value, 4096, 2048, 'c');
    assert_true(earlier.blocks[0].is_partial && run.last.blocks[0].is_partial);
    assert_int_equal(block_batch_merge(&earlier, &run.last, value->root, &merged), 0);
    assert_int_equal(merged.n, 2);
    assert_int_equal(delta_changed_len(&merged.blocks[0]), 5 * 1024);
    store(&behind, &first);
    store(&behind, &merged);
    assert_non_null(block_map_find(&behind.disk.held, value->root));
    block_batch_fini(&earlier);
    pinned_unref(value);
    run_fini(&behind);
    run_fini(&run);
}

static void a_block_that_is_zeroed_piecewise_becomes_a_hole(void **state)
{
    struct run run = {.deltas = DELTAS_ALL};
    struct pinned *value = NULL;

    (void)state;
    fill_tree(&run, &value, 0, (size_t)4 * BLOCK_LEN_MAX, 'a');
    for (uint64_t at = BLOCK_LEN_MAX; at > 0; at -= 4096)
        fill_tree(&run, &value, BLOCK_LEN_MAX + at % BLOCK_LEN_MAX, 4096, 0);
    assert_int_equal(block_hole_len(value->root, value->size), BLOCK_LEN_MAX);
    pinned_unref(value);
    run_fini(&run);
}

static void a_trial_makes_the_replicas_read_only_a_few_blocks(void **state)
{
    struct run run = {.deltas = DELTAS_ON_TRIAL};
    struct blob *page = blob_new(4096);
    struct pinned *value = NULL, *source;
    struct extent pages[16];
    struct patch patch = {.extents = pages, .n_extents = 16};
    unsigned n = 0;

    (void)state;
    memset(page->data, 'b', page->len);
    source = pinned_of_value((struct value){page, page->data, page->len});
    patch.keep = patch.size = patch.n_extents * BLOCK_LEN_MAX;
    fill_tree(&run, &value, 0, patch.size, 'a');
    for (size_t i = 0; i < patch.n_extents; i++)
        pages[i] = (struct extent){i * BLOCK_LEN_MAX, page->len, source, 0};
    pinned_unref(build(&run, &patch, value));
    for (unsigned i = 0; i < run.last.n; i++)
        n += run.last.blocks[i].ref.level == 0 && run.last.blocks[i].unchanged != 0;
    assert_int_equal(n, READ_TIME_TRIAL_BLOCKS);
    pinned_unref(source);
    pinned_unref(value);
    blob_unref(page);
    run_fini(&run);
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
    run_fini(&run);
}

/* Returns how many data blocks it takes to shift a value of n blocks by so many bytes. */
static unsigned n_blocks_to_shift(unsigned n, uint64_t shift)
{
    struct extent all = {.offset = shift, .length = (uint64_t)n * BLOCK_LEN_MAX};
    struct patch patch = {.size = shift + all.length, .extents = &all, .n_extents = 1};
    struct run run = {0};
    unsigned n_built = 0;

    fill_tree(&run, &all.source, 0, all.length, 'a');
    pinned_unref(build(&run, &patch, all.source));
    for (unsigned i = 0; i < run.last.n; i++)
        n_built += run.last.blocks[i].ref.level == 0;
    pinned_unref(all.source);
    run_fini(&run);
    return n_built;
}

static void only_a_shift_by_a_multiple_of_32_kib_keeps_the_blocks(void **state)
{
    const uint64_t kib = 1024;

    (void)state;
    assert_int_equal(n_blocks_to_shift(4, 32 * kib), 0);
    assert_int_equal(n_blocks_to_shift(4, 96 * kib), 0);
    assert_int_equal(n_blocks_to_shift(4, 1), 5);
    assert_int_equal(n_blocks_to_shift(4, 48 * kib), 5);
}

static void a_copy_does_not_take_the_plain_form_of_a_block_from_the_cache(void **state)
{
    struct block_pool pool = {.cache = tree_cache_new()};
    struct block_ref data = {.series = {1}}, index = {.level = 1, .series = {1}};
    struct value bytes;

    (void)state;
    tree_cache_put(pool.cache, data, span_str("the last block of an upload"));
    tree_cache_put(pool.cache, index, span_str("its index"));
    assert_int_equal(block_pool_get(&pool, data, &bytes), 0);
    block_pool_clear(&pool);
    pool.keeps_compressed = true;
    assert_int_equal(block_pool_get(&pool, data, &bytes), -EAGAIN);
    assert_int_equal(block_pool_get(&pool, index, &bytes), 0);
    block_pool_clear(&pool);
    tree_cache_free(pool.cache);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(trees_have_the_bytes_of_the_model),
        cmocka_unit_test(a_merged_delta_needs_no_block_of_the_skipped_batch),
        cmocka_unit_test(a_block_that_is_zeroed_piecewise_becomes_a_hole),
        cmocka_unit_test(a_trial_makes_the_replicas_read_only_a_few_blocks),
        cmocka_unit_test(one_byte_of_the_largest_value_costs_one_path),
        cmocka_unit_test(only_a_shift_by_a_multiple_of_32_kib_keeps_the_blocks),
        cmocka_unit_test(a_copy_does_not_take_the_plain_form_of_a_block_from_the_cache),
    };

    return cmocka_run_group_tests_name("tree_builder", tests, NULL, NULL);
}
