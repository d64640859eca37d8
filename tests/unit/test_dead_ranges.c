/* test_dead_ranges.c - the ranges against a model, with puts before, during and after each scan. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#include "node/replica/tables/dead_ranges.h"
#include "tests/lib/rng.h"

#define N_KEYS 200u

static struct dead_ranges *ranges;
static uint8_t names[N_KEYS];
static bool live[N_KEYS], listed[N_KEYS], listed_live[N_KEYS];

static unsigned n_comparisons;

int __real_span_cmp(struct span a, struct span b);
int __wrap_span_cmp(struct span a, struct span b);

int __wrap_span_cmp(struct span a, struct span b)
{
    n_comparisons++;
    return __real_span_cmp(a, b);
}

static struct span key(unsigned i)
{
    names[i] = (uint8_t)(i + 1);
    return span_of(&names[i], 1);
}

static bool is_skipped(struct span name)
{
    struct buf end = {0};
    bool found = dead_ranges_find(ranges, name, &end);

    assert_true(!found || span_cmp(buf_span(&end), name) > 0);
    buf_fini(&end);
    return found;
}

static void put(struct span name)
{
    struct pending_put pending;

    dead_ranges_begin_put(ranges, &pending, name);
    assert_false(is_skipped(name));
    dead_ranges_end_put(ranges, &pending, false);
}

static void begin_scan(void)
{
    dead_ranges_watch(ranges);
    for (unsigned i = 0; i < N_KEYS; i++) {
        listed[i] = !is_skipped(key(i));
        listed_live[i] = live[i];
        assert_true(listed[i] || !live[i]);
    }
}

static void end_scan(void)
{
    struct dead_run run = {0};

    for (unsigned i = 0; i < N_KEYS; i++) {
        if (listed_live[i]) {
            run.before = key(i);
            (void)dead_ranges_add(ranges, &run);
            run = (struct dead_run){.after = key(i)};
        } else if (listed[i]) {
            run.first = run.n++ == 0 ? key(i) : run.first;
            run.last = key(i);
        }
    }
    (void)dead_ranges_add(ranges, &run);
    dead_ranges_unwatch(ranges);
}

static void no_live_key_is_skipped_and_ranges_join_again(void **state)
{
    struct rng rng = {1};
    struct buf end = {0};

    (void)state;
    assert_int_equal(dead_ranges_new(&ranges), 0);
    for (unsigned round = 0; round < 500; round++) {
        unsigned slow = (unsigned)rng_below(&rng, N_KEYS), fast = (unsigned)rng_below(&rng, N_KEYS);
        struct pending_put pending;

        dead_ranges_begin_put(ranges, &pending, key(slow));
        begin_scan();
        put(key(fast));
        live[slow] = live[fast] = true;
        end_scan();
        assert_false(is_skipped(key(slow)) || is_skipped(key(fast)));
        dead_ranges_end_put(ranges, &pending, false);
        for (unsigned i = 0; i < N_KEYS; i++)
            live[i] &= round < 499 && rng_chance(&rng, 800);
    }
    begin_scan();
    end_scan();
    assert_true(dead_ranges_find(ranges, key(0), &end));
    assert_true(span_cmp(buf_span(&end), key(N_KEYS - 1)) > 0);
    buf_fini(&end);
    dead_ranges_free(ranges);
}

static void a_flood_of_puts_clears_the_ranges_and_voids_the_scan(void **state)
{
    struct dead_run run = {.first = span_str("a"), .last = span_str("z"), .n = 1000};
    char name[4000];

    (void)state;
    assert_int_equal(dead_ranges_new(&ranges), 0);
    dead_ranges_watch(ranges);
    assert_true(dead_ranges_add(ranges, &run));
    for (unsigned i = 0; i < 2000; i++) {
        (void)snprintf(name, sizeof(name), "m%03990u", i);
        put(span_str(name));
    }
    assert_false(is_skipped(run.first));
    assert_int_equal(dead_ranges_n_deletes(ranges), UINT32_MAX);
    assert_false(dead_ranges_add(ranges, &run));
    dead_ranges_free(ranges);
}

static void puts_elsewhere_cost_a_run_no_searches(void **state)
{
    enum { N_RUNS = N_KEYS / 2 - 1, N_PUTS = 1000 };

    (void)state;
    assert_int_equal(dead_ranges_new(&ranges), 0);
    dead_ranges_watch(ranges);
    for (unsigned i = 0; i < N_PUTS; i++)
        put(key(N_KEYS - 1));
    n_comparisons = 0;
    for (unsigned i = 0; i < 2 * N_RUNS; i += 2) {
        struct dead_run run = {key(i), key(i + 2), key(i + 1), key(i + 1), 1000};

        assert_true(dead_ranges_add(ranges, &run));
    }
    assert_in_range(n_comparisons, N_RUNS, 3 * N_RUNS * N_PUTS);
    dead_ranges_free(ranges);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_live_key_is_skipped_and_ranges_join_again),
        cmocka_unit_test(a_flood_of_puts_clears_the_ranges_and_voids_the_scan),
        cmocka_unit_test(puts_elsewhere_cost_a_run_no_searches),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
