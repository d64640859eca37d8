/* test_contention.c - grace periods let a slow write succeed beside frequent fast ones. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/client/register/reservations.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/sim/sim.h"

#define LARGE_LEN 200000U

/* --- a replica -------------------------------------------------------------------------------- */

static bool promises(struct rig *f, uint64_t counter, uint32_t grace_ms)
{
    struct message m = rig_message(f, MSG_PREPARE, "k");
    struct got g = {0};
    bool promised;

    m.ballot = rig_ballot(counter);
    m.flags = grace_ms > 0 ? MSG_GRACE : 0;
    m.grace_ms = grace_ms;
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.status, 200);
    promised = g.a.kind == ANS_PROMISE;
    got_fini(&g);
    return promised;
}

static void a_grace_period_ends_with_its_accept(void **state)
{
    struct rig *f = *state;
    struct message read = rig_message(f, MSG_READ, "k");
    struct got g = {0};

    read.flags = MSG_PROMISE;
    read.ballot = rig_ballot(30);
    assert_true(promises(f, 10, 100));
    assert_false(promises(f, 20, 0));
    rig_send(f, &read, (struct span){0}, &g);
    assert_int_equal(g.a.kind, ANS_STATE);
    assert_false(g.a.promised);
    assert_int_equal(rig_accept_value(f, "k", 10, "v", &g), ANS_ACCEPTED);
    assert_true(promises(f, 20, 0));
    got_fini(&g);
}

static void a_grace_period_expires(void **state)
{
    struct rig *f = *state;

    assert_true(promises(f, 10, 100));
    f->now_us += 99999;
    assert_false(promises(f, 20, 0));
    f->now_us++;
    assert_true(promises(f, 20, 0));
}

static void a_grace_period_yields_to_a_longer_one_with_a_higher_ballot(void **state)
{
    struct rig *f = *state;

    assert_true(promises(f, 10, 100));
    assert_false(promises(f, 20, 99));
    assert_false(promises(f, 5, 101));
    assert_true(promises(f, 20, 101));
}

/* --- two writers ------------------------------------------------------------------------------ */

struct writer {
    struct client *client;
    size_t len;
    bool busy;
};

static int fill(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    const struct writer *w = ctx;
    struct span bytes = rig_pattern(w->len);
    int err = value_copy(bytes, &next->value);

    (void)cur, (void)cur_value;
    rig_span_free(bytes);
    return err;
}

static void on_written(void *arg, struct write_result *res)
{
    struct writer *w = arg;

    if (res->err < 0)
        fail_msg("the write of %zu bytes failed: %s", w->len, res->why.msg);
    w->busy = false;
}

static void start_write(struct writer *w)
{
    struct write_args args = {.key = span_str("k"), .edit = fill, .ctx = w, .timeout_ms = 5000};

    w->busy = true;
    assert_non_null(client_write(w->client, &args, on_written, w));
}

static void a_slow_writer_and_a_frequent_one_both_succeed(void **state)
{
    struct sim *sim;
    struct writer slow = {.len = LARGE_LEN}, fast = {.len = 1};
    struct client_opts opts;

    (void)state;
    sim = sim_new_steady(3);
    for (unsigned i = 0; i < 3; i++)
        sim->nodes[i].blocks_us = 200000;
    slow.client = sim->clients[0]->client;
    opts = *client_options(sim->clients[0]->client);
    opts.seed++;
    opts.proposer = BALLOT_STEP_MAX + 1;
    opts.outcomes = NULL;
    opts.reservations = reservations_new(CONTENDED_US);
    assert_int_equal(client_new(&opts, &fast.client), 0);
    for (unsigned i = 0; i < 30; i++) { /* longer than the fast writer's timeout */
        for (start_write(&slow); slow.busy; sim_run(sim, 20000))
            if (!fast.busy)
                start_write(&fast);
    }
    client_stop_background(fast.client);
    sim_run(sim, 20000000);
    assert_false(fast.busy);
    client_free(fast.client);
    reservations_free(opts.reservations);
    sim_free(sim);
}

#define RIG_TEST(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        RIG_TEST(a_grace_period_ends_with_its_accept),
        RIG_TEST(a_grace_period_expires),
        RIG_TEST(a_grace_period_yields_to_a_longer_one_with_a_higher_ballot),
        cmocka_unit_test(a_slow_writer_and_a_frequent_one_both_succeed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
