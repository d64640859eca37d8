/* test_window.c - the bounds and the order of a window of calls. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/base/window.h"

static void number_and_bytes_are_bounded_but_for_the_first_call(void **state)
{
    struct window w;
    struct window_slot *first;

    window_init(&w, state, 2, 100);
    assert_true(window_has_room(&w, 1000));
    first = window_enter(&w, NULL, 60);
    assert_false(window_has_room(&w, 41));
    assert_true(window_has_room(&w, 40));
    window_enter(&w, NULL, 10);
    assert_false(window_has_room(&w, 0));
    assert_ptr_equal(window_leave(first), state);
    assert_true(window_has_room(&w, 90));
    assert_int_equal(window_begun(window_enter(&w, NULL, 90), NULL), -ENOMEM);
    assert_int_equal(w.n, 1);
    assert_int_equal(w.n_bytes, 10);
}

static void calls_are_collected_in_the_order_of_their_start(void **state)
{
    struct window w;
    struct window_slot *slots[3];

    window_init(&w, state, 3, 0);
    window_leave(window_enter(&w, NULL, 0)); /* so that indexes are not in that order */
    for (unsigned i = 0; i < 3; i++)
        slots[i] = window_enter(&w, NULL, 0);
    assert_ptr_equal(window_next(&w, slots[0]), slots[1]);
    assert_null(window_next(&w, slots[2]));
    for (unsigned i = 3; i-- > 0;)
        window_post(slots[i]);
    for (unsigned i = 0; i < 3; i++)
        assert_ptr_equal(&w.slots[window_await(&w)], slots[i]);
    assert_null(window_next(&w, NULL));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(number_and_bytes_are_bounded_but_for_the_first_call),
        cmocka_unit_test(calls_are_collected_in_the_order_of_their_start),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
