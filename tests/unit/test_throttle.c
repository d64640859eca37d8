/* test_throttle.c - the share of the time that a bulk copy gets beside busy clients. */
#include "node/repair/throttle.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#define PIECE_US UINT64_C(100000)
#define N_PIECES 50U

static uint64_t now_us;

static uint64_t read_clock(struct clock *clock)
{
    (void)clock;
    return now_us;
}

static void two_transfers_work_about_a_third_of_the_time(void **state)
{
    struct clock clock = {.mono_us = read_clock};
    struct transport transport = {.clock = &clock};
    struct repair_opts opts = {.transport = &transport};
    struct repair_part part = {.opts = &opts};

    (void)state;
    for (uint64_t lag_us = 0; lag_us < 3 * PIECE_US; lag_us += PIECE_US / 10) {
        struct throttle t = {.part = &part, .mode = THROTTLE_SHARE};
        uint64_t ends_us[] = {PIECE_US, PIECE_US + lag_us};

        for (unsigned i = 0; i < 2 * N_PIECES; i++) {
            uint64_t *first = &ends_us[ends_us[1] < ends_us[0]];

            now_us = *first;
            *first = throttle_charge(&t, CHUNK_SIZE) + PIECE_US;
        }
        assert_true(now_us > 2 * PIECE_US * N_PIECES);
        assert_true(now_us < 6 * PIECE_US * N_PIECES);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(two_transfers_work_about_a_third_of_the_time),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
