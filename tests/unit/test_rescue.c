/* test_rescue.c - bringing back a key of a lost store, with answers given by the test. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdlib.h>

#include "node/repair/rescue.h"
#include "tests/lib/unit/hand.h"

#define SECOND_US 1000000u
#define STEP_US 100000u

struct fixture {
    struct hand h;
    struct repair_opts opts;
    struct work work;
    struct repair_part part;
    struct census census;
    bool answers[HAND_NODES_MAX]; /* by node: says that it has no record of the key */
    bool done, gave_up;
};

/* Node 0 has lost its store. The others are whole, but do not answer yet. */
static void begin(struct fixture *f, unsigned n_nodes)
{
    hand_init(&f->h, n_nodes, n_nodes, 1000);
    f->opts = (struct repair_opts){.client = f->h.client, .transport = &f->h.transport};
    f->part = (struct repair_part){.opts = &f->opts, .work = &f->work};
    assert_int_equal(census_set_layout(&f->census, client_layout(f->h.client), 0), 0);
    for (unsigned i = 1; i < n_nodes; i++)
        f->census.peers[i].heard = true;
}

static int setup(void **state)
{
    *state = calloc(1, sizeof(struct fixture));
    assert_non_null(*state);
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    census_fini(&f->census);
    hand_fini(&f->h);
    free(f);
    return 0;
}

static void search_again(void *arg, const struct rescue *r, unsigned tries,
                         struct rescue_plan *plan)
{
    (void)arg, (void)r, (void)tries;
    plan->way = RESCUE_SEARCH;
}

static void on_done(void *arg, struct rescue *r)
{
    struct fixture *f = arg;

    f->done = true;
    f->gave_up = rescue_gave_up(r);
}

static void search(struct fixture *f)
{
    struct rescue_opts opts = {.part = &f->part,
                               .layout = client_layout(f->h.client),
                               .key = span_str("k"),
                               .plan = {.way = RESCUE_NEWEST, .source = 1},
                               .census = &f->census,
                               .again = search_again,
                               .done = on_done,
                               .arg = f};
    struct rescue *r;

    assert_int_equal(rescue_start(&opts, &r), 0);
}

static void run(struct fixture *f, uint64_t for_us)
{
    uint64_t end_us = f->h.now_us + for_us;

    while (f->h.now_us < end_us) {
        for (unsigned i = 0; i < f->h.n_calls; i++) {
            if (f->h.calls[i] == NULL)
                continue;
            if (f->answers[f->h.calls[i]->node])
                hand_answer(&f->h, i, (struct answer){.kind = ANS_STATE}, 5);
            else
                hand_fail(&f->h, i, -ETIMEDOUT);
        }
        hand_run_until(&f->h, f->h.now_us + STEP_US);
    }
}

static void a_node_that_was_slow_for_long_has_ten_seconds_to_restart(void **state)
{
    struct fixture *f = *state;

    begin(f, 2);
    search(f);
    run(f, 60 * SECOND_US);
    census_failed(&f->census, 1, -EHOSTDOWN);
    run(f, 9 * SECOND_US);
    assert_false(f->done);
    run(f, 11 * SECOND_US);
    assert_true(f->done);
    assert_true(f->gave_up);
}

static void a_node_that_goes_while_another_is_missing_has_ten_seconds_of_its_own(void **state)
{
    struct fixture *f = *state;

    begin(f, 3);
    census_failed(&f->census, 1, -EHOSTDOWN);
    f->answers[2] = true;
    search(f);
    run(f, 8 * SECOND_US);
    assert_false(f->done);
    f->answers[2] = false;
    census_failed(&f->census, 2, -EHOSTDOWN);
    run(f, 9 * SECOND_US);
    assert_false(f->done);
    run(f, 11 * SECOND_US);
    assert_true(f->done);
    assert_true(f->gave_up);
}

#define CLAIM(claim) cmocka_unit_test_setup_teardown(claim, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CLAIM(a_node_that_was_slow_for_long_has_ten_seconds_to_restart),
        CLAIM(a_node_that_goes_while_another_is_missing_has_ten_seconds_of_its_own),
    };

    return cmocka_run_group_tests_name("rescue", tests, NULL, NULL);
}
