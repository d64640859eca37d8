/* test_cluster_time.c - the majority's time, and the ballots that a client derives from it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/client/register/expiry.h"
#include "common/client/round/op.h"
#include "tests/lib/sim/sim.h"

#define SECOND_US INT64_C(1000000)
#define HOUR_US (3600 * SECOND_US)

struct fixture {
    struct sim *sim;
    struct sim_client *cl;
    uint64_t true_us; /* the sim stands still */
};

static int setup(void **state)
{
    struct sim_opts opts = {.n_nodes = 3, .replication_factor = 3};
    struct fixture *f = sim_alloc(sizeof(*f));

    assert_int_equal(sim_new(&opts, &f->sim), 0);
    f->cl = sim_client_start(f->sim, 1000);
    f->true_us = client_time(f->cl->client).now_us;
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    sim_free(f->sim);
    free(f);
    return 0;
}

static void hear(struct fixture *f, unsigned node, uint64_t wall_us, uint64_t took_us)
{
    struct clock *own = &f->cl->clock.clock;
    struct clock_sample sample = {wall_us, own->mono_us(own) - took_us, own->mono_us(own)};

    cluster_time_note(health_time(f->cl->health), own, f->sim->layout, node, sample);
}

static void assert_time(const struct fixture *f, enum time_basis basis, uint64_t now_us,
                        uint64_t latest_us)
{
    struct time_reading r = client_time(f->cl->client);

    assert_int_equal(r.basis, basis);
    assert_int_equal(r.now_us, now_us);
    assert_int_equal(r.latest_us, latest_us);
}

static void the_time_is_what_a_majority_has_reached(void **state)
{
    struct fixture *f = *state;
    uint64_t t = f->true_us;

    hear(f, 0, t + 5 * HOUR_US, 0);
    assert_time(f, TIME_OWN_CLOCK, t, t);
    hear(f, 1, t - HOUR_US, 0);
    assert_time(f, TIME_MAJORITY, t - HOUR_US, t + 5 * HOUR_US);
    assert_int_equal(time_most_likely_us(client_time(f->cl->client)), t);
    hear(f, 2, t + HOUR_US, 0);
    assert_time(f, TIME_MAJORITY, t + HOUR_US, t + HOUR_US);
    assert_true(client_time(f->cl->client).skew_us == -HOUR_US);
    assert_int_equal(time_most_likely_us(client_time(f->cl->client)), t + HOUR_US);
}

static void a_node_that_reports_no_clock_is_noticed(void **state)
{
    struct fixture *f = *state;

    hear(f, 0, 0, 0);
    hear(f, 1, f->true_us, 0);
    assert_time(f, TIME_OWN_CLOCK, f->true_us, f->true_us);
    hear(f, 2, f->true_us, 0);
    assert_time(f, TIME_MIXED, f->true_us, f->true_us);
}

static void a_slow_response_does_not_set_the_time_back(void **state)
{
    struct fixture *f = *state;

    for (unsigned node = 0; node < 3; node++)
        hear(f, node, f->true_us - 9 * SECOND_US, 10 * SECOND_US);
    assert_time(f, TIME_MAJORITY, f->true_us, f->true_us);
}

static void a_client_whose_clock_is_set_back_becomes_a_new_proposer(void **state)
{
    struct fixture *f = *state;
    struct ballot ahead, after;

    f->cl->clock.wall_base += 2 * HOUR_US;
    ahead = client_ballot(f->cl->client, 0);
    f->cl->clock.wall_base -= SECOND_US;
    after = client_ballot(f->cl->client, 0);
    assert_true(after.counter > ahead.counter && after.proposer == ahead.proposer);
    f->cl->clock.wall_base -= 2 * HOUR_US - SECOND_US;
    after = client_ballot(f->cl->client, 0);
    assert_int_equal(after.counter / 2, f->true_us / 2);
    assert_int_not_equal(after.proposer, ahead.proposer);
}

static void ballots_have_the_present_time_in_the_era_last_seen(void **state)
{
    struct fixture *f = *state;
    struct ballot b;

    client_saw(f->cl->client, (struct ballot){f->true_us + HOUR_US, 1, 0});
    assert_false(ballot_is_from_clock(client_ballot(f->cl->client, 0)));
    client_saw(f->cl->client, (struct ballot){BALLOT_ERA_LEN + f->true_us - HOUR_US, 1, 0});
    b = client_ballot(f->cl->client, 0);
    assert_true(ballot_is_from_clock(b));
    assert_int_equal(b.counter / 2, (BALLOT_ERA_LEN + f->true_us) / 2);
}

static struct time_reading hear_all(struct fixture *f, uint64_t wall_us)
{
    for (unsigned i = 0; i < 3; i++)
        hear(f, i, wall_us, 0);
    return client_time(f->cl->client);
}

static void a_ttl_outlasts_the_correction_of_clocks_that_jumped_back(void **state)
{
    struct fixture *f = *state;
    struct time_reading now = hear_all(f, f->true_us);
    int64_t before_ns = expiry_after(now, 100000), behind_ns, after_ns;

    cluster_time_set_wait(health_time(f->cl->health), CLOCK_WAIT_DEFAULT_US);
    assert_false(hear_all(f, f->true_us).is_provisional);
    now = hear_all(f, f->true_us - HOUR_US);
    assert_true(now.is_provisional);
    behind_ns = expiry_after(now, 100000);
    assert_false(expiry_is_marked(behind_ns));

    (void)hear_all(f, f->true_us - HOUR_US / 2);
    now = hear_all(f, f->true_us);
    after_ns = expiry_after(now, 100000);
    now.reached_us += 40 * SECOND_US;
    assert_in_range(expiry_postponement_ms(behind_ns, now), 60000, 60002);
    now.reached_us += 61 * SECOND_US;
    assert_int_equal(expiry_postponement_ms(behind_ns, now), 0);
    assert_int_equal(expiry_postponement_ms(before_ns, now), 0);
    assert_int_equal(expiry_postponement_ms(after_ns, now), 0);
}

static void the_time_is_provisional_after_a_start_and_after_a_jump_back(void **state)
{
    struct fixture *f = *state;
    uint64_t wall_us = f->true_us;

    cluster_time_set_wait(health_time(f->cl->health), 60 * SECOND_US);
    for (unsigned n_jumps = 0; n_jumps < 2; n_jumps++) {
        assert_true(hear_all(f, wall_us).is_provisional);
        f->cl->clock.mono_base += 59 * SECOND_US;
        assert_true(hear_all(f, wall_us + 59 * SECOND_US).is_provisional);
        f->cl->clock.mono_base += 2 * SECOND_US;
        assert_false(hear_all(f, wall_us + 61 * SECOND_US).is_provisional);
        wall_us -= HOUR_US;
    }
}

/* The clocks show wall_us now. Either the requests or the responses have been under way so long. */
static struct time_reading hear_all_late(struct fixture *f, uint64_t wall_us, uint64_t request_us,
                                         uint64_t response_us)
{
    for (unsigned i = 0; i < 3; i++)
        hear(f, i, wall_us - response_us, request_us + response_us);
    return client_time(f->cl->client);
}

static void slow_responses_do_not_shorten_a_ttl(void **state)
{
    struct fixture *f = *state;
    uint64_t wall_us = f->true_us + HOUR_US;

    assert_int_equal(expiry_after(hear_all_late(f, wall_us, 0, 3000), 1000),
                     (wall_us + SECOND_US) * 1000);
}

static void slow_requests_make_no_key_due_early(void **state)
{
    struct fixture *f = *state;
    uint64_t wall_us = f->true_us - HOUR_US;
    struct time_reading now = hear_all_late(f, wall_us, 3000, 0);

    assert_true(expiry_is_due((int64_t)wall_us * 1000, now));
    assert_false(expiry_is_due((int64_t)(wall_us + 1) * 1000, now));
}

static void a_slow_call_after_a_fast_one_delays_no_expiry(void **state)
{
    struct fixture *f = *state;
    struct time_reading now;

    (void)hear_all(f, f->true_us);
    now = hear_all_late(f, f->true_us, SECOND_US, SECOND_US);
    assert_int_equal(expiry_after(now, 1000), (f->true_us + SECOND_US) * 1000);
    assert_true(expiry_is_due((int64_t)f->true_us * 1000, now));
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_time_is_what_a_majority_has_reached),
        TEST(a_node_that_reports_no_clock_is_noticed),
        TEST(a_slow_response_does_not_set_the_time_back),
        TEST(a_client_whose_clock_is_set_back_becomes_a_new_proposer),
        TEST(ballots_have_the_present_time_in_the_era_last_seen),
        TEST(a_ttl_outlasts_the_correction_of_clocks_that_jumped_back),
        TEST(the_time_is_provisional_after_a_start_and_after_a_jump_back),
        TEST(slow_responses_do_not_shorten_a_ttl),
        TEST(slow_requests_make_no_key_due_early),
        TEST(a_slow_call_after_a_fast_one_delays_no_expiry),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
