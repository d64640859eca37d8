/* test_sketch.c - sketches and excerpts, against the xxHash library. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/proto/encodings/sketch.h"
#include "tests/lib/rng.h"

static uint8_t block[BLOCK_LEN_MAX], excerpt[SKETCH_LEN + BLOCK_LEN_MAX];

static struct span whole(void)
{
    return span_of(block, sizeof(block));
}

static void randomize(struct rng *rng, size_t at, size_t len)
{
    for (size_t i = at; i < at + len; i++)
        block[i] = (uint8_t)rng_next(rng);
}

static void a_sketch_gives_the_checksum_of_the_library(void **state)
{
    struct rng rng = {1};

    (void)state;
    for (unsigned i = 0; i < 512; i++) {
        if (i < 256)
            memset(block, (int)i, sizeof(block));
        else
            randomize(&rng, 0, sizeof(block));
        excerpt_make(block, ALL_PARTS, excerpt);
        assert_true(sketch_checksum(excerpt) == hash_xxh3(whole()));
    }
}

static void replacing_a_part_gives_the_checksum_of_the_changed_block(void **state)
{
    struct rng rng = {2};

    (void)state;
    randomize(&rng, 0, sizeof(block));
    excerpt_make(block, ALL_PARTS, excerpt);
    for (unsigned i = 0; i < 2000; i++) {
        unsigned part = i < N_PARTS ? i : (unsigned)rng_below(&rng, N_PARTS);

        randomize(&rng, (size_t)part * PART_LEN, PART_LEN);
        sketch_set_part(excerpt, part, block + (size_t)part * PART_LEN);
        assert_true(sketch_checksum(excerpt) == hash_xxh3(whole()));
    }
}

static void an_excerpt_fails_with_any_damaged_byte_or_other_parts(void **state)
{
    struct block_series series = block_series_of(1, 2);
    uint32_t omitted = ~parts_of_range(BLOCK_LEN_MAX - 2 * PART_LEN, (size_t)2 * PART_LEN);
    struct span sent = span_of(excerpt, excerpt_len(omitted));
    struct rng rng = {3};
    struct block_ref ref;

    (void)state;
    randomize(&rng, 0, sizeof(block));
    ref = block_name(&series, 0, whole());
    excerpt_make(block, omitted, excerpt);
    assert_int_equal(excerpt_verify(ref, omitted, sent), 0);
    assert_memory_equal(excerpt + SKETCH_LEN, block + sizeof(block) - (sent.len - SKETCH_LEN),
                        sent.len - SKETCH_LEN);
    for (size_t i = 0; i < sent.len; i++) {
        excerpt[i] ^= (uint8_t)(1U << i % 8);
        assert_int_equal(excerpt_verify(ref, omitted, sent), -EBADMSG);
        excerpt[i] ^= (uint8_t)(1U << i % 8);
    }
    assert_int_equal(excerpt_verify(ref, ~3U, sent), -EBADMSG);
    assert_int_equal(excerpt_verify(ref, omitted, span_of(excerpt, sent.len - 1)), -EBADMSG);
}

static void a_range_touches_the_parts_of_its_first_and_last_byte(void **state)
{
    (void)state;
    assert_int_equal(parts_of_range(0, 1), 1);
    assert_int_equal(parts_of_range(0, PART_LEN), 1);
    assert_int_equal(parts_of_range(PART_LEN - 1, 2), 3);
    assert_int_equal(parts_of_range(4096, 4096), 0xf0);
    assert_int_equal(parts_of_range(BLOCK_LEN_MAX - 1, 1), 1U << 31);
    assert_int_equal(parts_of_range(0, BLOCK_LEN_MAX), ALL_PARTS);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_sketch_gives_the_checksum_of_the_library),
        cmocka_unit_test(replacing_a_part_gives_the_checksum_of_the_changed_block),
        cmocka_unit_test(an_excerpt_fails_with_any_damaged_byte_or_other_parts),
        cmocka_unit_test(a_range_touches_the_parts_of_its_first_and_last_byte),
    };

    return cmocka_run_group_tests_name("sketch", tests, NULL, NULL);
}
