/* test_prober.c - which nodes the prober asks, and when. The test plays the nodes. */
#include "common/client/round/prober.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>

#include <cmocka.h>

#include "tests/lib/unit/hand.h"
#include "tests/lib/unit/layouts.h"

#define N_NODES 3u
#define SELF 2u

struct fixture {
    struct hand h;
    struct prober *p;
    uint64_t incarnation;
    uint8_t state;
    unsigned n_results, n_failures, n_idle;
};

static void self_state(void *arg, unsigned node, struct message *hello)
{
    struct fixture *f = arg;

    (void)node;
    hello->incarnation = f->incarnation;
    hello->recovering = f->state;
}

static void on_result(void *arg, unsigned node, const struct hello_result *res)
{
    struct fixture *f = arg;

    (void)node;
    f->n_results++;
    f->n_failures += res->err != 0;
}

static void on_idle(void *arg)
{
    ((struct fixture *)arg)->n_idle++;
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof *f);
    struct prober_opts opts = {.self = SELF,
                               .self_state = self_state,
                               .on_result = on_result,
                               .arg = f};

    assert_non_null(f);
    hand_init(&f->h, N_NODES, N_NODES, 1000);
    f->incarnation = 77;
    opts.client = f->h.client;
    opts.transport = &f->h.transport;
    opts.health = f->h.health;
    assert_int_equal(prober_new(&opts, &f->p), 0);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    if (f->n_idle == 0)
        prober_stop(f->p, on_idle, f);
    hand_run(&f->h);
    assert_true(prober_idle(f->p));
    prober_free(f->p);
    hand_fini(&f->h);
    free(f);
    return 0;
}

static void hello(struct fixture *f, unsigned i, uint8_t node_state)
{
    struct message m = hand_message(&f->h, i);
    struct answer a = {
        .kind = ANS_HELLO, .recovering = node_state, .cluster = m.cluster, .epoch = m.epoch};

    hand_answer(&f->h, i, a, 5);
}

/* Answers the HELLOs that are under way; returns how many there were. */
static unsigned hello_all(struct fixture *f)
{
    unsigned n = 0;

    for (unsigned i = 0; i < f->h.n_calls; i++) {
        if (f->h.calls[i] == NULL)
            continue;
        hello(f, i, NODE_WHOLE);
        n++;
    }
    return n;
}

static void every_node_is_asked_at_once_and_then_each_half_second(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    assert_int_equal(f->h.n_calls, N_NODES);
    assert_int_equal(hand_message(&f->h, 0).node, SELF);
    assert_int_equal(hand_message(&f->h, 0).incarnation, 77);
    assert_int_equal(hand_message(&f->h, 0).recovering, NODE_WHOLE);
    assert_int_equal(hello_all(f), N_NODES);
    assert_int_equal(f->n_results, N_NODES);
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US - 1);
    assert_int_equal(f->h.n_calls, N_NODES);
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US);
    assert_int_equal(f->h.n_calls, 2 * N_NODES);
}

static void a_node_that_was_heard_from_is_left_alone(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    hello_all(f);
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US - 1);
    health_answered(f->h.health, 0, f->h.now_us, 100, false, 1000, 5);
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US);
    assert_int_equal(f->h.n_calls, 2 * N_NODES - 1);
}

/* It refuses other requests, and so is heard from; but only HELLO tells when it is whole again. */
static void a_node_that_recovers_or_seems_to_is_asked_though_it_was_heard_from(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    hello(f, 0, NODE_RECOVERING);
    hello_all(f);
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US - 1);
    for (unsigned i = 0; i < N_NODES; i++)
        health_answered(f->h.health, i, f->h.now_us, 100, false, 1000, 5);
    health_refused(f->h.health, 1);
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US);
    assert_int_equal(f->h.n_calls, N_NODES + 2);
    hello_all(f);
    for (unsigned i = 0; i < N_NODES; i++)
        assert_true(health_fit(f->h.health, i));
    assert_false(health_get(f->h.health, 1).doubtful);
}

static void a_node_whose_store_fails_is_asked_until_it_is_well(void **state)
{
    struct fixture *f = *state;
    struct answer ill = {.kind = ANS_HELLO, .ailment = span_str("no disk")};

    hand_run(&f->h);
    hand_answer(&f->h, 0, ill, 5);
    hello_all(f);
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US - 1);
    for (unsigned i = 0; i < N_NODES; i++)
        health_answered(f->h.health, i, f->h.now_us, 100, false, 1000, 5);
    assert_false(health_fit(f->h.health, 0));
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US);
    assert_int_equal(f->h.n_calls, N_NODES + 1);
    hello_all(f);
    assert_true(health_fit(f->h.health, 0));
}

static void a_node_that_recovers_asks_all_nodes_ten_times_a_second(void **state)
{
    struct fixture *f = *state;
    unsigned n;

    f->state = NODE_RECOVERING;
    hand_run(&f->h);
    assert_int_equal(hand_message(&f->h, 0).recovering, NODE_RECOVERING);
    hello_all(f);
    for (unsigned i = 1; i <= 5; i++) {
        f->incarnation++; /* each HELLO must name the present one */
        n = f->h.n_calls;
        hand_run_until(&f->h, HAND_START_US + i * 100000);
        assert_int_equal(f->h.n_calls, n + N_NODES);
        assert_int_equal(hand_message(&f->h, n).incarnation, f->incarnation);
        hello_all(f);
    }
    f->state = NODE_WHOLE;
    n = f->h.n_calls;
    hand_run_until(&f->h, HAND_START_US + 500000 + HEALTH_PROBE_US - 1);
    assert_int_equal(f->h.n_calls, n);
}

static void a_probe_that_fails_is_reported_and_repeated(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    hand_fail(&f->h, 0, -ECONNREFUSED);
    assert_int_equal(f->n_failures, 1);
    hello_all(f);
    hand_run_until(&f->h, HAND_START_US + HEALTH_PROBE_US);
    assert_int_equal(f->h.n_calls, 2 * N_NODES);
}

/* With a latency of 200 ms a call is slow after 1.6 s, but each HELLO ends after one second. */
static void a_slow_node_that_falls_silent_is_down_soon(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    hand_run_until(&f->h, HAND_START_US + 200000);
    hello_all(f);
    assert_int_equal(health_get(f->h.health, 0).latency_us, 200000);
    for (unsigned i = 0; i < 50; i++) {
        hand_run_until(&f->h, f->h.now_us + 100000);
        for (unsigned k = 0; k < f->h.n_calls; k++)
            if (f->h.calls[k] != NULL && f->h.calls[k]->deadline_us <= f->h.now_us)
                hand_fail(&f->h, k, -ETIMEDOUT);
    }
    for (unsigned i = 0; i < N_NODES; i++)
        assert_false(health_up(f->h.health, i));
}

static void after_the_stop_nothing_is_reported_but_that_it_is_idle(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    hello(f, 0, NODE_WHOLE);
    prober_stop(f->p, on_idle, f);
    assert_false(prober_idle(f->p));
    hand_run(&f->h);
    assert_int_equal(f->n_idle, 1);
    assert_int_equal(f->n_results, 1);
    hand_run_until(&f->h, HAND_START_US + 10 * HEALTH_PROBE_US);
    assert_int_equal(f->h.n_calls, N_NODES);
}

static void grow_to(struct fixture *f, unsigned n)
{
    for (unsigned i = N_NODES; i < n; i++) {
        char name[TEST_ADDR_LEN];

        (void)snprintf(name, sizeof(name), "h%u:1", i);
        test_change_node(f->h.membership, (struct node_change){NODE_ADD, name, .addr = name},
                         LAYOUT_STABLE);
    }
}

/* Returns how many HELLOs were sent, and answered, in this many intervals. */
static unsigned run_ticks(struct fixture *f, unsigned ticks)
{
    unsigned n = 0;

    while (ticks-- > 0) {
        hand_run_until(&f->h, f->h.now_us + HEALTH_PROBE_US);
        n += hello_all(f);
    }
    return n;
}

static void a_new_layout_goes_to_its_members_at_once_and_only_once(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    hello_all(f);
    grow_to(f, 4);
    test_change_node(f->h.membership, (struct node_change){NODE_REMOVE, .id = "n0"}, LAYOUT_STABLE);
    prober_wake(f->p);
    hand_run(&f->h);
    for (unsigned node = 1; node <= 3; node++)
        assert_true(hand_message(&f->h, hand_find(&f->h, MSG_HELLO, node)).layout.len > 0);
    assert_int_equal(hello_all(f), 3);
    hand_run_until(&f->h, f->h.now_us + HEALTH_PROBE_US);
    assert_int_equal(hand_message(&f->h, hand_find(&f->h, MSG_HELLO, 3)).layout.len, 0);
}

static void thirty_nodes_take_as_many_probes_as_three_until_one_fails(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    hello_all(f);
    assert_int_equal(run_ticks(f, 20), 60);
    grow_to(f, 30);
    prober_wake(f->p);
    hand_run(&f->h);
    assert_int_equal(hello_all(f), 30);
    assert_int_equal(run_ticks(f, 20), 60);
    health_failed(f->h.health, 17, f->h.now_us, -ECONNREFUSED);
    assert_int_equal(run_ticks(f, 1), 1);
    assert_true(health_up(f->h.health, 17));
}

static void a_recovering_node_sends_thirty_probes_a_second_among_thirty_too(void **state)
{
    struct fixture *f = *state;

    f->state = NODE_RECOVERING;
    grow_to(f, 30);
    (void)run_ticks(f, 3);
    assert_int_equal(run_ticks(f, 4), 60);
}

static void many_probes_that_timed_out_are_repeated_in_turns(void **state)
{
    struct fixture *f = *state;

    hand_run(&f->h);
    hello_all(f);
    grow_to(f, 30);
    prober_wake(f->p);
    hand_run_until(&f->h, f->h.now_us + HEALTH_PROBE_US);
    for (unsigned node = 0; node < 30; node++)
        hand_fail(&f->h, hand_find(&f->h, MSG_HELLO, node), -ETIMEDOUT);
    assert_int_equal(run_ticks(f, 2), 3);
    (void)run_ticks(f, 14);
    for (unsigned node = 0; node < 30; node++)
        assert_true(health_up(f->h.health, node));
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
        TEST(every_node_is_asked_at_once_and_then_each_half_second),
        TEST(a_node_that_was_heard_from_is_left_alone),
        TEST(a_node_that_recovers_or_seems_to_is_asked_though_it_was_heard_from),
        TEST(a_node_whose_store_fails_is_asked_until_it_is_well),
        TEST(a_node_that_recovers_asks_all_nodes_ten_times_a_second),
        TEST(a_probe_that_fails_is_reported_and_repeated),
        TEST(a_slow_node_that_falls_silent_is_down_soon),
        TEST(after_the_stop_nothing_is_reported_but_that_it_is_idle),
        TEST(a_new_layout_goes_to_its_members_at_once_and_only_once),
        TEST(thirty_nodes_take_as_many_probes_as_three_until_one_fails),
        TEST(many_probes_that_timed_out_are_repeated_in_turns),
        TEST(a_recovering_node_sends_thirty_probes_a_second_among_thirty_too),
    };

    return cmocka_run_group_tests_name("prober", tests, NULL, NULL);
}
