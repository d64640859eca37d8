/* test_walks.c - telling the kernel's second try of a call from a new call. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/clock.h"
#include "fs/cache/walks.h"

static struct walks *walks;
static struct caller who;

static int set_up(void **state)
{
    (void)state;
    walks = walks_new();
    who = (struct caller){.pid = 7, .begun_us = clock_real()->mono_us(clock_real())};
    return walks == NULL;
}

static int tear_down(void **state)
{
    (void)state;
    walks_free(walks);
    return 0;
}

static void look_up(const char *key, uint64_t id)
{
    struct lookup_result r = {.id = id, .found.meta.mode = S_IFREG};

    walks_looked_up(walks, &who, span_str(key), &r);
}

static void a_retry_may_look_its_name_up_more_than_once(void **state)
{
    (void)state;
    walks_refused(walks, &who, 2);
    look_up("f", 3);
    look_up("f", 4);
    assert_int_equal(walks_retry(walks, &who, 3), RETRY_NONE);
    assert_int_equal(walks_retry(walks, &who, 4), RETRY_LOOKED_UP);
    look_up("target", 5);
    assert_int_equal(walks_retry(walks, &who, 4), RETRY_EARLIER);
}

/* Otherwise an open by the cached name would pass for one of /proc/PID/fd/N. */
static void a_second_refusal_ends_the_call(void **state)
{
    (void)state;
    walks_refused(walks, &who, 2);
    assert_int_equal(walks_retry(walks, &who, 2), RETRY_SAME);
    look_up("f", 3);
    walks_refused(walks, &who, 3);
    assert_int_equal(walks_retry(walks, &who, 3), RETRY_NONE);
}

/* The kernel's second try is refused too, and the program's next call comes by a cached name. */
static void assert_next_call_is_no_sure_retry(uint64_t id)
{
    walks_refused(walks, &who, id);
    assert_int_equal(walks_retry(walks, &who, id), RETRY_UNSURE);
}

static void a_pause_before_the_lookup_does_not_hide_a_second_refusal(void **state)
{
    (void)state;
    walks_refused(walks, &who, 2);
    who.begun_us += 5000000;
    look_up("f", 3);
    who.begun_us = clock_real()->mono_us(clock_real());
    assert_next_call_is_no_sure_retry(3);
}

static void a_pause_after_the_lookup_does_not_hide_a_second_refusal(void **state)
{
    uint64_t begun_us = who.begun_us;

    (void)state;
    walks_refused(walks, &who, 2);
    look_up("f", 3);
    who.begun_us += 5000000;
    assert_int_equal(walks_retry(walks, &who, 3), RETRY_NONE);
    who.begun_us = begun_us;
    assert_next_call_is_no_sure_retry(3);
}

static void a_second_try_goes_on_after_a_failed_request_only_with_a_lookup(void **state)
{
    (void)state;
    walks_refused(walks, &who, 2);
    walks_failed(walks, &who);
    assert_int_equal(walks_retry(walks, &who, 2), RETRY_NONE);
    look_up("f", 3);
    assert_int_equal(walks_retry(walks, &who, 3), RETRY_LOOKED_UP);
}

/* As with O_PATH, and then /proc/self/fd/N. */
static void the_first_refusal_of_a_file_that_was_looked_up_has_a_second_try(void **state)
{
    (void)state;
    look_up("f", 2);
    walks_refused(walks, &who, 2);
    assert_int_equal(walks_retry(walks, &who, 2), RETRY_SAME);
}

static void no_thread_caches_a_name_that_another_has_retried(void **state)
{
    struct caller other = {.pid = 8, .begun_us = who.begun_us};

    (void)state;
    look_up("f", 2);
    assert_true(walks_may_cache(walks, &other, span_str("f")));
    walks_refused(walks, &who, 2);
    assert_false(walks_may_cache(walks, &who, span_str("f")));
    look_up("f", 3);
    assert_false(walks_may_cache(walks, &other, span_str("f")));
    assert_true(walks_may_cache(walks, &other, span_str("g")));
}

static void a_much_later_request_is_a_new_call(void **state)
{
    (void)state;
    walks_refused(walks, &who, 2);
    who.begun_us += UINT64_C(3600000000);
    assert_int_equal(walks_retry(walks, &who, 2), RETRY_NONE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_retry_may_look_its_name_up_more_than_once),
        TEST(a_second_refusal_ends_the_call),
        TEST(a_pause_before_the_lookup_does_not_hide_a_second_refusal),
        TEST(a_pause_after_the_lookup_does_not_hide_a_second_refusal),
        TEST(a_second_try_goes_on_after_a_failed_request_only_with_a_lookup),
        TEST(the_first_refusal_of_a_file_that_was_looked_up_has_a_second_try),
        TEST(no_thread_caches_a_name_that_another_has_retried),
        TEST(a_much_later_request_is_a_new_call),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
