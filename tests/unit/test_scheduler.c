/* test_scheduler.c - which bulk messages are admitted, in what order, and what is progress. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "common/client/round/meter.h"
#include "common/client/round/scheduler.h"

#define SECOND_US UINT64_C(1000000)
#define LEN 1000000U
#define PERMITS_MAX 64U

static struct scheduler *scheduler;
static struct permit permits[PERMITS_MAX];
static unsigned n_permits;
static uint64_t now_us;

static int setup(void **state)
{
    (void)state;
    scheduler = scheduler_new();
    memset(permits, 0, sizeof(permits));
    n_permits = 0;
    now_us = SECOND_US;
    return scheduler == NULL;
}

static int teardown(void **state)
{
    (void)state;
    for (unsigned i = 0; i < n_permits; i++)
        scheduler_leave(scheduler, &permits[i], now_us, 0);
    scheduler_free(scheduler);
    return 0;
}

/* A lower number also stands for an older operation. */
static struct permit *enter(unsigned node, enum flow_kind kind, uint64_t file)
{
    struct permit *t = &permits[n_permits++];

    t->node = node;
    t->kind = kind;
    t->n_bytes = LEN;
    t->file = t->since_us = file;
    scheduler_enter(scheduler, t, now_us);
    return t;
}

static void complete_after(struct permit *t, uint64_t us)
{
    assert_int_equal(t->state, PERMIT_ADMITTED);
    now_us += us;
    scheduler_leave(scheduler, t, now_us, LEN);
}

/* Enters permits until one has to wait, and returns how many did not. */
static unsigned fill_window(enum flow_kind kind)
{
    unsigned n = 0;

    while (enter(0, kind, 1)->state == PERMIT_ADMITTED)
        n++;
    return n;
}

static void a_flow_keeps_a_second_of_its_rate_in_flight_even_after_a_pause(void **state)
{
    (void)state;
    complete_after(enter(0, FLOW_DOWNLOAD, 1), SECOND_US / 10);
    now_us += METER_EXPIRY_US / 2;
    assert_int_equal(fill_window(FLOW_DOWNLOAD), 10);
}

static void an_old_measurement_is_not_trusted(void **state)
{
    (void)state;
    complete_after(enter(0, FLOW_DOWNLOAD, 1), SECOND_US / 10);
    now_us += METER_EXPIRY_US;
    assert_int_equal(fill_window(FLOW_DOWNLOAD), 1);
}

static void a_slow_disk_limits_uploads_on_a_fast_link(void **state)
{
    struct permit *t = enter(0, FLOW_UPLOAD, 1);

    (void)state;
    (void)scheduler_poll(scheduler, t, now_us += 1000, LEN);
    complete_after(t, SECOND_US / 2);
    assert_int_equal(fill_window(FLOW_UPLOAD), 2);
}

static void a_stalled_flow_holds_up_no_other(void **state)
{
    (void)state;
    assert_int_equal(fill_window(FLOW_UPLOAD), 1);
    assert_int_equal(enter(1, FLOW_UPLOAD, 1)->state, PERMIT_ADMITTED);
    assert_int_equal(enter(0, FLOW_COMMIT, 1)->state, PERMIT_ADMITTED);
    assert_int_equal(enter(0, FLOW_DOWNLOAD, 1)->state, PERMIT_ADMITTED);
}

static void files_take_turns(void **state)
{
    static const unsigned files[] = {1, 1, 1, 1, 2, 2}, order[] = {0, 1, 4, 2, 5, 3};

    (void)state;
    for (unsigned i = 0; i < 6; i++)
        (void)enter(0, FLOW_UPLOAD, files[i]);
    for (unsigned i = 0; i < 6; i++)
        complete_after(&permits[order[i]], 4 * SECOND_US);
}

static void the_commit_of_the_oldest_operation_goes_first(void **state)
{
    (void)state;
    for (unsigned age = 0; age < 3; age++)
        (void)enter(0, FLOW_COMMIT, 9 - age);
    complete_after(&permits[0], 4 * SECOND_US);
    assert_int_equal(permits[1].state, PERMIT_QUEUED);
    assert_int_equal(permits[2].state, PERMIT_ADMITTED);
}

static void progress_counts_only_for_the_messages_behind(void **state)
{
    uint64_t entered_us;

    (void)state;
    complete_after(enter(0, FLOW_DOWNLOAD, 1), SECOND_US / 3 + 1000);
    entered_us = now_us;
    assert_int_equal(fill_window(FLOW_DOWNLOAD), 3);
    now_us += SECOND_US;
    assert_int_equal(scheduler_poll(scheduler, &permits[4], now_us, 0), entered_us);
    assert_int_equal(scheduler_poll(scheduler, &permits[2], now_us, 1), now_us);
    assert_int_equal(scheduler_poll(scheduler, &permits[1], now_us, 0), entered_us);
    assert_int_equal(scheduler_poll(scheduler, &permits[3], now_us, 0), now_us);
    assert_int_equal(scheduler_poll(scheduler, &permits[4], now_us, 0), now_us);
}

static void a_failure_is_no_progress(void **state)
{
    (void)state;
    assert_int_equal(fill_window(FLOW_PULL), 1);
    scheduler_leave(scheduler, &permits[0], now_us + SECOND_US, 0);
    assert_int_equal(scheduler_poll(scheduler, &permits[1], now_us + SECOND_US, 0), now_us);
    assert_int_equal(scheduler_n_done(scheduler), 0);
}

static void loans_take_only_what_permits_and_other_loans_leave(void **state)
{
    uint64_t rest;

    (void)state;
    assert_int_equal(scheduler_lend(scheduler, 0, LEN, 1000, now_us), 1000);
    scheduler_repay(scheduler, 0, 1000);
    complete_after(enter(0, FLOW_DOWNLOAD, 1), SECOND_US * 2 / 5);
    assert_int_equal(scheduler_lend(scheduler, 0, LEN, 1000, now_us), LEN);
    assert_int_equal(enter(0, FLOW_DOWNLOAD, 1)->state, PERMIT_ADMITTED);
    rest = scheduler_lend(scheduler, 0, LEN, 1000, now_us);
    assert_in_range(rest, LEN * 49 / 100, LEN / 2);
    assert_int_equal(scheduler_lend(scheduler, 0, LEN, 1000, now_us), 0);
    scheduler_repay(scheduler, 0, rest);
    assert_int_equal(scheduler_lend(scheduler, 0, LEN, 1000, now_us), rest);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_flow_keeps_a_second_of_its_rate_in_flight_even_after_a_pause),
        TEST(an_old_measurement_is_not_trusted),
        TEST(a_slow_disk_limits_uploads_on_a_fast_link),
        TEST(a_stalled_flow_holds_up_no_other),
        TEST(files_take_turns),
        TEST(the_commit_of_the_oldest_operation_goes_first),
        TEST(progress_counts_only_for_the_messages_behind),
        TEST(a_failure_is_no_progress),
        TEST(loans_take_only_what_permits_and_other_loans_leave),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
