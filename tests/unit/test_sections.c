/* test_sections.c - a scan of the marked sections finds every deletion, and lists little else. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/base/minmax.h"
#include "node/replica/tables/sections.h"

#define N_KEYS 50000U
#define PAGE_SECTIONS 2U

static char keys[N_KEYS][8];
static bool is_unseen[N_KEYS];
static struct sections *sections;
static unsigned seed;

static void delete_some_key(void)
{
    unsigned i = (unsigned)rand_r(&seed) % N_KEYS;

    is_unseen[i] = true;
    sections_mark(sections, span_str(keys[i]));
}

static unsigned first_above(struct buf *after)
{
    unsigned i = 0;

    for (size_t at = 0; at < after->len; at++)
        i = 10 * i + (unsigned)(after->data[at] - '0');
    return i + (after->len > 0);
}

/* Returns how many keys it has listed. */
static unsigned scan(unsigned n_deletions_per_page)
{
    struct span ends[PAGE_SECTIONS];
    struct scanned_page page = {.ends = ends, .more = true};
    struct buf after = {0};
    unsigned n_listed = 0;

    while (page.more && (page.serial = sections_seek(sections, &after)) != 0) {
        unsigned first = first_above(&after);
        unsigned end = (unsigned)min_u64(first + PAGE_SECTIONS * SECTION_KEYS, N_KEYS);

        page.after = buf_span(&after);
        page.n_ends = 0;
        page.more = end < N_KEYS;
        for (unsigned i = first; i < end; i++, n_listed++) {
            is_unseen[i] = false;
            if ((i + 1 - first) % SECTION_KEYS == 0)
                ends[page.n_ends++] = span_str(keys[i]);
        }
        for (unsigned i = 0; i < n_deletions_per_page; i++)
            delete_some_key();
        sections_redraw(sections, &page);
        buf_set(&after, span_str(keys[end - 1]));
    }
    buf_fini(&after);
    return n_listed;
}

static void assert_all_seen(void)
{
    for (unsigned i = 0; i < N_KEYS; i++)
        assert_false(is_unseen[i]);
}

static void begin(size_t bytes_max)
{
    seed = 1;
    for (unsigned i = 0; i < N_KEYS; i++)
        (void)snprintf(keys[i], sizeof(keys[i]), "%06u", i);
    sections = sections_new(bytes_max);
    assert_int_equal(scan(0), N_KEYS);
}

static void a_deletion_costs_one_page(void **state)
{
    (void)state;
    begin(SIZE_MAX);
    for (unsigned i = 0; i < 200; i++) {
        assert_int_equal(scan(0), 0);
        delete_some_key();
        assert_in_range(scan(0), 1, PAGE_SECTIONS * SECTION_KEYS);
        assert_all_seen();
    }
    sections_mark_all(sections);
    assert_int_equal(scan(0), N_KEYS);
    sections_free(sections);
}

static void a_deletion_during_a_scan_is_found_by_the_next(void **state)
{
    const size_t limits[] = {SIZE_MAX, 4096, 0};

    (void)state;
    for (unsigned i = 0; i < sizeof(limits) / sizeof(limits[0]); i++) {
        begin(limits[i]);
        for (unsigned round = 0; round < 20; round++) {
            sections_mark_all(sections);
            (void)scan(1);
            (void)scan(0);
            assert_all_seen();
        }
        sections_free(sections);
    }
}

static void with_little_memory_all_sections_grow_alike(void **state)
{
    (void)state;
    begin(4096); /* for about 90 of 780 sections */
    (void)scan(0);
    for (unsigned i = 0; i < 200; i++) {
        delete_some_key();
        assert_in_range(scan(0), 1, N_KEYS / 10);
        assert_all_seen();
    }
    sections_free(sections);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_deletion_costs_one_page),
        cmocka_unit_test(a_deletion_during_a_scan_is_found_by_the_next),
        cmocka_unit_test(with_little_memory_all_sections_grow_alike),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
