/* test_s3_integrity.c - the table of parts at its limits, and what older writers leave behind. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/s3/protocol/documents.h"
#include "node/s3/protocol/parts.h"

static struct part parts[PARTS_MAX];

static struct integrity integrity_of(unsigned n_parts)
{
    return (struct integrity){.md5 = {ALGORITHM_MD5, "the parts' MD5s"},
                              .checksum.algorithm = ALGORITHM_CRC32,
                              .n_parts = (uint16_t)n_parts};
}

/* Each part has `step` more bytes than the one before. The record borrows from *attrs. */
static struct record store(const struct integrity *integrity, uint64_t first, uint64_t step,
                           struct buf *attrs)
{
    struct record rec = {0};
    struct buf table = {0};

    for (unsigned i = 0; i < integrity->n_parts; i++) {
        parts[i] = (struct part){rec.size, first + i * step, {ALGORITHM_CRC32, {(uint8_t)i}}};
        rec.size += parts[i].size;
    }
    part_table_encode(&table, integrity, parts);
    assert_int_equal(xattr_set(attrs, PARTS_ATTR, buf_span(&table)), 0);
    buf_fini(&table);
    rec.attrs = buf_span(attrs);
    return rec;
}

static void every_part_comes_back_with_its_checksum_if_they_are_few(void **state)
{
    static const struct {
        unsigned n;
        uint64_t first, step;
    } cases[] = {{1, 0, 0},
                 {1, VALUE_SIZE_LIMIT, 0},
                 {127, 5 << 20, 0},
                 {128, 5 << 20, 0},
                 {1024, 5 << 20, 1},
                 {1025, 5 << 20, 0},
                 {PARTS_MAX, 5 << 20, 0},
                 {PARTS_MAX, 5 << 20, 1}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct integrity integrity = integrity_of(cases[i].n);
        struct buf attrs = {0};
        const struct record rec = store(&integrity, cases[i].first, cases[i].step, &attrs);
        const struct part_table table = part_table_of(&rec, &integrity);

        assert_int_equal(table.n, cases[i].n);
        for (unsigned at = 0; at < table.n; at += table.n < 200 ? 1 : 99) {
            struct part part = part_table_at(&table, at + 1);

            assert_int_equal(part.offset, parts[at].offset);
            assert_int_equal(part.size, parts[at].size);
            assert_int_equal(digest_eq(&part.checksum, &parts[at].checksum), table.n <= 1024);
        }
        buf_fini(&attrs);
    }
}

static void a_table_that_an_older_node_left_behind_is_ignored(void **state)
{
    struct integrity integrity = integrity_of(3);
    struct buf attrs = {0};
    const struct record rec = store(&integrity, 5 << 20, 0, &attrs);
    struct part_table table;

    (void)state;
    integrity.md5.bytes[0]++;
    table = part_table_of(&rec, &integrity);
    assert_int_equal(table.n, 1);
    assert_int_equal(part_table_at(&table, 1).size, rec.size);
    buf_fini(&attrs);
}

static void an_encoding_ends_when_an_older_mount_changes_the_bytes(void **state)
{
    struct buf attrs = {0};
    struct record rec = {0}; /* empty, so its value's id is the 0 that integrity_add() leaves */

    (void)state;
    assert_int_equal(xattr_set(&attrs, ENCODING_ATTR, span_str("gzip")), 0);
    assert_non_null(integrity_add(&attrs, &(struct integrity){0}, 0));
    rec.attrs = buf_span(&attrs);
    assert_true(span_eq(record_encoding(&rec), span_str("gzip")));
    rec.size = 1;
    rec.sums = span_str("checksum");
    assert_int_equal(record_encoding(&rec).len, 0);
    buf_fini(&attrs);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_part_comes_back_with_its_checksum_if_they_are_few),
        cmocka_unit_test(a_table_that_an_older_node_left_behind_is_ignored),
        cmocka_unit_test(an_encoding_ends_when_an_older_mount_changes_the_bytes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
