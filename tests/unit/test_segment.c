/* test_segment.c - dropped copies return their disk space, and the others keep their bytes. */
#include "common/io/segment.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "common/io/spool.h"
#include "tests/lib/rng.h"

#define SEGMENT_LEN (1U << 20)
#define N_COPIES_MAX 400U
#define N_SEEDS 12U

static _Atomic size_t discarded_len;

bool __wrap_spool_is_on_disk(void);
void __real_spool_discard(struct blob *b, size_t from, size_t to);
void __wrap_spool_discard(struct blob *b, size_t from, size_t to);

bool __wrap_spool_is_on_disk(void)
{
    return true;
}

/* Wipes the pages first, in case this file system cannot punch holes. */
void __wrap_spool_discard(struct blob *b, size_t from, size_t to)
{
    memset(b->data + from, 0, to - from);
    discarded_len += to - from;
    __real_spool_discard(b, from, to);
}

static uint8_t byte_of(size_t i)
{
    return (uint8_t)(1 + i % UINT8_MAX);
}

/* Returns the bytes of the pages that the copies touch, and checks those of the copies. */
static size_t live_len(const struct value *copies, size_t n)
{
    size_t page_len = (size_t)getpagesize(), n_pages = 0, next_page = 0;

    for (size_t i = 0; i < n; i++) {
        const struct value *v = &copies[i];
        size_t at, first, last;

        if (v->len == 0)
            continue;
        assert_true(v->data[0] == byte_of(i) && memcmp(v->data, v->data + 1, v->len - 1) == 0);
        at = (size_t)(v->data - v->blob->data);
        first = at / page_len;
        last = (at + v->len - 1) / page_len;
        n_pages += last + 1 - (first > next_page ? first : next_page);
        next_page = last + 1;
    }
    return n_pages * page_len;
}

/* Drops some copies while the segment is open, so that later ones land on their pages. */
static size_t fill(struct rng *rng, struct value *copies)
{
    static uint8_t bytes[1U << 16];
    size_t len_max = sizeof(bytes) >> rng_below(rng, 10), n = 0, len;
    struct segment *s = NULL;

    assert_int_equal(segment_new(SEGMENT_LEN, &s), 0);
    for (; n < N_COPIES_MAX && (len = 1 + rng_below(rng, len_max)) <= segment_room(s); n++) {
        memset(bytes, byte_of(n), len);
        assert_int_equal(segment_add(s, span_of(bytes, len), &copies[n]), 0);
        if (rng_chance(rng, 300))
            value_fini(&copies[n]);
    }
    segment_close(s);
    return n;
}

static void drop_in_random_order(uint64_t seed, bool checks_space)
{
    struct value copies[N_COPIES_MAX] = {0};
    struct rng rng = {seed};
    size_t n, live;

    discarded_len = 0;
    n = fill(&rng, copies);
    while ((live = live_len(copies, n)) > 0) {
        size_t i = rng_below(&rng, n);

        assert_true(!checks_space || SEGMENT_LEN - discarded_len < 2 * live);
        while (copies[i].len == 0)
            i = (i + 1) % n;
        value_fini(&copies[i]);
    }
}

static void a_closed_segment_holds_less_than_twice_the_pages_of_its_copies(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= N_SEEDS; seed++) {
        drop_in_random_order(seed, true);
        assert_int_equal(spool_bytes(), 0);
    }
}

static void copies_may_be_read_and_dropped_while_a_worker_trims(void **state)
{
    struct workers *w;

    (void)state;
    assert_int_equal(workers_new(2, "trim", &w), 0);
    spool_set_workers(w);
    for (uint64_t seed = 1; seed <= N_SEEDS; seed++)
        drop_in_random_order(seed, false);
    workers_free(w);
    spool_set_workers(NULL);
    assert_int_equal(spool_bytes(), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_closed_segment_holds_less_than_twice_the_pages_of_its_copies),
        cmocka_unit_test(copies_may_be_read_and_dropped_while_a_worker_trims),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
