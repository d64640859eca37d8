/* test_budget.c - who gets memory, who waits and who is shed. The test steps the task and clock. */
#include "node/http/budget.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/base/bg_task.h"
#include "node/http/server.h"

#define MIB (UINT64_C(1) << 20)
#define N_REQUESTS 20U

static struct exchange {
    struct budget_claim claim;
    int result;
    uint64_t slow_us;
    bool is_shed;
} requests[N_REQUESTS];

static struct budget *budget;
static const struct bg_type *task;
static uint64_t now_us, due_us;

typeof(bg_task_start) __wrap_bg_task_start;
typeof(bg_task_wake) __wrap_bg_task_wake;
typeof(exchange_slow_us) __wrap_exchange_slow_us;
typeof(exchange_shed) __wrap_exchange_shed;

int __wrap_bg_task_start(struct bg_task *t, const struct bg_type *type, void *arg)
{
    (void)t, (void)arg;
    task = type;
    return 0;
}

void __wrap_bg_task_wake(struct bg_task *t)
{
    (void)t;
    due_us = now_us;
}

uint64_t __wrap_exchange_slow_us(const struct exchange *x)
{
    return x->is_shed ? UINT64_MAX : x->slow_us;
}

void __wrap_exchange_shed(struct exchange *x)
{
    x->is_shed = true;
}

static uint64_t read_clock(struct clock *c)
{
    (void)c;
    return now_us;
}

static void pass(uint64_t us)
{
    uint64_t end_us = now_us + us;

    while (due_us <= end_us) {
        struct bg_step step = {0};

        now_us = due_us;
        assert_true(task->step(budget, &step) >= 0);
        due_us = step.pause_us == BG_UNTIL_WOKEN ? UINT64_MAX : now_us + step.pause_us;
    }
    now_us = end_us;
}

static void on_done(struct budget_claim *c, int err)
{
    assert_int_equal(c->x->result, BUDGET_WAIT);
    c->x->result = err;
}

static int reserve(unsigned i, uint64_t len)
{
    requests[i].result = budget_reserve(&requests[i].claim, len, on_done);
    pass(0);
    return requests[i].result;
}

static void release(unsigned i)
{
    budget_release(&requests[i].claim);
    pass(0);
}

/* Requests 0 and 1 hold 6 of the 7 MiB that transfers may have. */
static int setup(void **state)
{
    static struct clock clock = {.mono_us = read_clock};

    (void)state;
    now_us = due_us = 0;
    assert_int_equal(budget_new(&(struct budget_opts){&clock, 8 * MIB, 4 * MIB}, &budget), 0);
    for (struct exchange *x = requests; x < requests + N_REQUESTS; x++)
        *x = (struct exchange){.claim = {.budget = budget, .x = x}, .slow_us = UINT64_MAX};
    assert_int_equal(reserve(0, 3 * MIB), 0);
    return reserve(1, 3 * MIB);
}

static int teardown(void **state)
{
    (void)state;
    budget_stop(budget);
    for (unsigned i = 0; i < N_REQUESTS; i++)
        release(i);
    assert_int_equal(budget_used(budget), 0);
    budget_free(budget);
    return 0;
}

static void equal_transfers_are_served_in_order_and_small_requests_at_once(void **state)
{
    (void)state;
    assert_int_equal(reserve(2, 4 * MIB), BUDGET_WAIT);
    budget_release(&requests[0].claim);
    assert_int_equal(reserve(3, 4 * MIB), BUDGET_WAIT); /* before the task has run */
    assert_int_equal(requests[2].result, 0);
    assert_int_equal(reserve(4, BUDGET_LEAN_LEN - 1), 0);
    assert_true(budget_try(&requests[5].claim, 2 * MIB, FOR_MADE_RESPONSE));
    assert_int_equal(reserve(0, BUDGET_FREE_LEN), 0);
    release(4);
    release(5);
    assert_int_equal(requests[3].result, BUDGET_WAIT);
    release(2);
    assert_int_equal(requests[3].result, 0);
}

static void a_transfer_that_fits_passes_one_that_does_not(void **state)
{
    (void)state;
    assert_int_equal(reserve(2, 2 * MIB), BUDGET_WAIT);
    for (unsigned i = 0; i < 100; i++) {
        assert_int_equal(reserve(3, MIB), 0);
        assert_int_equal(reserve(4, MIB), BUDGET_WAIT);
        release(3);
        assert_int_equal(requests[4].result, 0);
        release(4);
    }
    assert_int_equal(requests[2].result, BUDGET_WAIT);
}

/* Later requests, small or not, take each byte that request 0 gives back, if they may. */
static void those_who_pass_do_not_starve_the_head(void **state)
{
    unsigned next = 3;

    (void)state;
    for (uint64_t len = BUDGET_LEAN_LEN - 1; len <= BUDGET_LEAN_LEN; len++) {
        assert_int_equal(reserve(0, 3 * MIB), 0);
        assert_int_equal(reserve(2, 2 * MIB), BUDGET_WAIT);
        while (requests[2].result == BUDGET_WAIT) {
            while (reserve(next++, len) == 0)
                assert_true(next < N_REQUESTS);
            assert_true(requests[0].claim.len > 0);
            budget_give(&requests[0].claim, BUDGET_LEAN_LEN);
            pass(0);
        }
        for (unsigned i = 2; i < next; i++)
            release(i);
        next = 3;
    }
}

static void requests_that_need_more_do_not_deadlock(void **state)
{
    (void)state;
    assert_int_equal(reserve(0, 9 * MIB), BUDGET_WAIT);
    assert_int_equal(reserve(1, 5 * MIB), BUDGET_WAIT);
    assert_int_equal(requests[0].result, 0);
    release(0);
    assert_int_equal(requests[1].result, 0);
}

static void clients_and_replica_messages_cannot_starve_each_other(void **state)
{
    (void)state;
    assert_true(budget_take_blocks(budget, BUDGET_OF_BLOCKS, 6 * MIB));
    assert_false(budget_take_blocks(budget, BUDGET_OF_BLOCKS, 1));
    assert_int_equal(reserve(2, MIB), 0);
    budget_give_blocks(budget, BUDGET_OF_BLOCKS, 6 * MIB);
    assert_true(budget_try(&requests[3].claim, 3 * MIB, FOR_MADE_RESPONSE));
    assert_true(budget_take_blocks(budget, BUDGET_OF_BLOCKS, 4 * MIB));
    budget_give_blocks(budget, BUDGET_OF_BLOCKS, 4 * MIB);
}

static void a_wait_fails_at_its_limit_or_at_the_stop(void **state)
{
    (void)state;
    requests[2].claim.is_patient = true;
    assert_int_equal(reserve(2, 2 * MIB), BUDGET_WAIT);
    assert_int_equal(reserve(3, 2 * MIB), BUDGET_WAIT);
    pass(BUDGET_WAIT_US - 1);
    assert_int_equal(budget_n_waiting(budget), 2);
    pass(1);
    assert_int_equal(requests[2].result, BUDGET_WAIT);
    assert_int_equal(requests[3].result, -EAGAIN);
    assert_false(requests[0].is_shed || requests[1].is_shed);
    budget_stop(budget);
    assert_int_equal(requests[2].result, -EAGAIN);
    assert_int_equal(reserve(4, 2 * MIB), -EAGAIN);
}

static void only_the_slowest_is_shed_and_only_if_the_queue_stands_still(void **state)
{
    (void)state;
    requests[0].slow_us = 2;
    requests[1].slow_us = 1;
    pass(BUDGET_WAIT_US);
    assert_int_equal(reserve(2, 3 * MIB), BUDGET_WAIT);
    assert_int_equal(reserve(3, 3 * MIB), BUDGET_WAIT);
    pass(BUDGET_STILL_US - 1);
    assert_false(requests[1].is_shed);
    pass(1);
    assert_true(requests[1].is_shed);
    release(1);
    pass(BUDGET_STILL_US - 1);
    assert_false(requests[0].is_shed);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(equal_transfers_are_served_in_order_and_small_requests_at_once),
        TEST(a_transfer_that_fits_passes_one_that_does_not),
        TEST(those_who_pass_do_not_starve_the_head),
        TEST(requests_that_need_more_do_not_deadlock),
        TEST(clients_and_replica_messages_cannot_starve_each_other),
        TEST(a_wait_fails_at_its_limit_or_at_the_stop),
        TEST(only_the_slowest_is_shed_and_only_if_the_queue_stands_still),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
