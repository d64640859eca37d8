/* test_room.c - which copies of a repair may begin on a disk that is nearly full. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "node/repair/room.h"

#define SECOND_US UINT64_C(1000000)
#define HOUR_S 3600U

/* Offers a copy once a second for an hour, which the store refuses. Returns how often it began. */
static unsigned count_refused_tries(struct room *r, uint64_t reported, uint64_t len)
{
    unsigned n = 0;

    for (uint64_t s = 0; s < HOUR_S; s++) {
        struct room_grant g;

        room_report(r, reported);
        if (room_take(r, len, s * SECOND_US, &g)) {
            room_release(r, &g, ROOM_REFUSED, s * SECOND_US);
            n++;
        }
    }
    return n;
}

static void copies_under_way_share_the_room(void **state)
{
    struct room r = ROOM_INIT;
    struct room_grant first, trial, third;

    (void)state;
    room_report(&r, 100);
    assert_true(room_take(&r, 60, 0, &first) && !first.is_trial);
    assert_true(room_take(&r, 60, 0, &trial) && trial.is_trial);
    assert_false(room_take(&r, 60, 0, &third));
    assert_false(room_has_returned(&r, 0));
    room_release(&r, &first, ROOM_UNUSED, 0);
    assert_true(room_has_returned(&r, 0));
    assert_true(room_take(&r, 60, 0, &third) && !third.is_trial);
}

static void a_copy_that_does_not_fit_waits_until_room_is_reported(void **state)
{
    struct room r = ROOM_INIT;
    struct room_grant g;

    (void)state;
    assert_in_range(count_refused_tries(&r, 10, 50), 2, 15);
    assert_false(room_has_returned(&r, HOUR_S * SECOND_US));
    assert_true(room_take(&r, 10, HOUR_S * SECOND_US, &g) && !g.is_trial);
    room_report(&r, 60);
    assert_true(room_has_returned(&r, HOUR_S * SECOND_US));
    assert_true(room_take(&r, 50, HOUR_S * SECOND_US, &g) && !g.is_trial);
}

static void a_store_that_refuses_despite_its_report_gets_rare_trials(void **state)
{
    const uint64_t later_us = SECOND_US * 2 * HOUR_S;
    struct room r = ROOM_INIT;
    struct room_grant g;

    (void)state;
    assert_in_range(count_refused_tries(&r, 1000, 50), 2, 15);
    assert_true(room_has_returned(&r, later_us));
    assert_true(room_take(&r, 50, later_us, &g) && g.is_trial);
    room_release(&r, &g, ROOM_USED, later_us);
    assert_true(room_take(&r, 50, later_us, &g) && !g.is_trial);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(copies_under_way_share_the_room),
        cmocka_unit_test(a_copy_that_does_not_fit_waits_until_room_is_reported),
        cmocka_unit_test(a_store_that_refuses_despite_its_report_gets_rare_trials),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
