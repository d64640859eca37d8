/* test_walks.c - what earlier requests suggest about the next. */
#include "fs/cache/walks.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

static const struct caller one = {.pid = 7}, other = {.pid = 8}, unseen = {.pid = 0};
static const struct lookup_result free_name = {.found.arrival = 5};
static const struct lookup_result a_file = {.found.meta.mode = S_IFREG};

static int setup(void **state)
{
    *state = walks_new();
    return *state == NULL;
}

static int teardown(void **state)
{
    walks_free(*state);
    return 0;
}

static void a_lookup_serves_once_whatever_other_threads_do(void **state)
{
    struct lookup_result r;

    walks_looked_up(*state, &unseen, span_str("a"), &free_name);
    walks_looked_up(*state, &unseen, span_str("b"), &a_file);
    assert_true(walks_take_lookup(*state, span_str("a"), &r));
    assert_int_equal(r.found.arrival, 5);
    assert_false(walks_take_lookup(*state, span_str("a"), &r));
    assert_false(walks_take_lookup(*state, span_str("c"), &r));
}

static void a_lookup_that_asked_nobody_voids_the_one_before(void **state)
{
    struct lookup_result r;

    walks_looked_up(*state, &one, span_str("a"), &free_name);
    walks_looked_up(*state, &one, span_str("a"), &(struct lookup_result){.is_recalled = true});
    assert_false(walks_take_lookup(*state, span_str("a"), &r));
}

static void a_streak_of_creations_belongs_to_its_thread_and_ends_with_a_pause(void **state)
{
    for (unsigned i = 0; i < 3; i++) {
        assert_false(walks_is_creating(*state, &one));
        walks_created(*state, &one);
    }
    assert_true(walks_is_creating(*state, &one));
    assert_false(walks_is_creating(*state, &other));
    assert_false(walks_is_creating(*state, &(struct caller){.pid = 7, .begun_us = 5000000}));
}

static void only_renames_in_order_predict_the_next_source(void **state)
{
    walks_renamed(*state, &one, 10);
    assert_int_equal(walks_take_next_source(*state, &one), 0);
    walks_renamed(*state, &one, 11);
    assert_int_equal(walks_take_next_source(*state, &one), 12);
    assert_int_equal(walks_take_next_source(*state, &one), 0);
    walks_renamed(*state, &one, 20);
    assert_int_equal(walks_take_next_source(*state, &one), 0);
}

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_lookup_serves_once_whatever_other_threads_do),
        TEST(a_lookup_that_asked_nobody_voids_the_one_before),
        TEST(a_streak_of_creations_belongs_to_its_thread_and_ends_with_a_pause),
        TEST(only_renames_in_order_predict_the_next_source),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
