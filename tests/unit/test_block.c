/* test_block.c - names, verification and lists of blocks. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/proto/block.h"

static int verify_as(unsigned level, const void *bytes, size_t len)
{
    struct block_series series = block_series_of(1, 2);

    return block_verify(block_name(&series, level, span_of(bytes, len)), span_of(bytes, len));
}

static void names_sort_in_the_order_of_writing(void **state)
{
    struct block_series series = block_series_of(0, 0);
    struct block_ref before = BLOCK_HOLE;

    (void)state;
    for (unsigned i = 0; i < 1000; i++) {
        struct block_ref ref = block_name(&series, 0, span_str("same bytes"));

        assert_true(memcmp(&before, &ref, sizeof(ref)) < 0);
        before = ref;
    }
}

static void the_root_level_follows_from_the_size(void **state)
{
    (void)state;
    assert_int_equal(block_root_level(32u << 10), 0);
    assert_int_equal(block_root_level((32u << 10) + 1), 1);
    assert_int_equal(block_root_level(2u << 20), 1);
    assert_int_equal(block_root_level((2u << 20) + 1), 2);
    assert_int_equal(block_root_level(VALUE_SIZE_LIMIT), BLOCK_LEVEL_MAX);
}

static void a_data_block_has_its_checksum_and_a_valid_length(void **state)
{
    static const uint8_t bytes[BLOCK_LEN_MAX + 1];
    struct block_series series = block_series_of(1, 2);

    (void)state;
    assert_int_equal(verify_as(0, bytes, BLOCK_LEN_MAX), 0);
    assert_int_equal(verify_as(0, bytes, BLOCK_LEN_MAX + 1), -EBADMSG);
    assert_int_equal(verify_as(0, bytes, 0), -EBADMSG);
    assert_int_equal(block_verify(block_name(&series, 0, span_str("a")), span_str("b")), -EBADMSG);
}

static void a_reference_counts_the_data_blocks_below_it(void **state)
{
    struct block_series series = block_series_of(1, 2);
    struct block_ref ref = block_name(&series, 0, span_str("data")), children[3] = {0};

    (void)state;
    for (unsigned level = 1; level <= 3; level++) {
        children[0] = children[2] = ref;
        ref = block_name(&series, level, span_of(children, sizeof(children)));
    }
    assert_int_equal(block_hole_len(ref, block_reach(3)), block_reach(3) - 8 * block_reach(0));
    assert_int_equal(block_hole_len(BLOCK_HOLE, 5), 5);
    assert_int_equal(block_verify(ref, span_of(children, sizeof(children))), 0);
    ref.index.n_data[0]++;
    assert_int_equal(block_verify(ref, span_of(children, sizeof(children))), -EBADMSG);
}

static void an_index_block_has_children_of_the_level_below(void **state)
{
    const struct block_ref refs[BLOCK_FANOUT + 1] = {[1] = {.level = 1, .series = {1}}};
    const size_t full = BLOCK_FANOUT * sizeof(refs[0]);

    (void)state;
    assert_int_equal(verify_as(2, refs, full), 0);
    assert_int_equal(verify_as(1, refs, full), -EBADMSG);
    assert_int_equal(verify_as(3, refs, full), -EBADMSG);
    assert_int_equal(verify_as(2, refs, full - 1), -EBADMSG);
    assert_int_equal(verify_as(2, refs, sizeof(refs)), -EBADMSG);
    assert_true(block_is_hole(block_ref_at(span_of(refs, sizeof(refs[0])), 1)));
}

static void a_list_is_read_back_only_if_complete(void **state)
{
    const struct block blocks[] = {
        {.ref = {.series = {1}}, .bytes = span_str("data")},
        {.ref = {.level = 1, .series = {2}},
         .origin = {.level = 1, .series = {3}},
         .bytes = span_str("index")},
    };
    struct buf encoded = {0};
    struct block_list list;
    struct block b;

    (void)state;
    block_list_encode(&encoded, blocks, 2);
    assert_int_equal(block_list_open(buf_span(&encoded), &list), 0);
    for (unsigned i = 0; i < 2; i++) {
        assert_true(block_list_next(&list, &b));
        assert_true(block_ref_eq(b.ref, blocks[i].ref));
        assert_true(block_ref_eq(b.origin, blocks[i].origin));
        assert_true(span_eq(b.bytes, blocks[i].bytes));
    }
    assert_false(block_list_next(&list, &b));
    for (size_t len = 1; len < encoded.len; len++)
        assert_int_equal(block_list_open(span_of(encoded.data, len), &list), -EBADMSG);
    buf_u8(&encoded, 0);
    assert_int_equal(block_list_open(buf_span(&encoded), &list), -EBADMSG);
    buf_fini(&encoded);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_sort_in_the_order_of_writing),
        cmocka_unit_test(the_root_level_follows_from_the_size),
        cmocka_unit_test(a_data_block_has_its_checksum_and_a_valid_length),
        cmocka_unit_test(a_reference_counts_the_data_blocks_below_it),
        cmocka_unit_test(an_index_block_has_children_of_the_level_below),
        cmocka_unit_test(a_list_is_read_back_only_if_complete),
    };

    return cmocka_run_group_tests_name("block", tests, NULL, NULL);
}
