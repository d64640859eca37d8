/* test_redating.c - records with future dates (docs/internals/registers.md, "Clocks"). */
#include "node/upkeep/redating.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "node/replica/era.h"
#include "tests/lib/unit/replica_rig.h"

#define NOW_US 1000U

static struct time_reading now = {.basis = TIME_MAJORITY, .now_us = NOW_US, .latest_us = NOW_US};
static unsigned n_settled;

struct time_reading __wrap_cluster_now(struct cluster *c);
int __wrap_cluster_settle(struct cluster *c, const struct settle_args *args, struct waiter *w,
                          struct write_result *out);

struct time_reading __wrap_cluster_now(struct cluster *c)
{
    (void)c;
    return now;
}

int __wrap_cluster_settle(struct cluster *c, const struct settle_args *args, struct waiter *w,
                          struct write_result *out)
{
    (void)c, (void)w;
    assert_true(span_eq(span_of(args->key.data + 1, args->key.len - 1), span_str("future")));
    assert_int_equal(args->above, BALLOT_ERA_LEN);
    *out = (struct write_result){0};
    n_settled++;
    return 0;
}

static void take_steps(struct redating *r)
{
    for (unsigned i = 0; i < 20; i++)
        assert_true(redating_step(r, &(struct bg_step){0}) >= 0);
}

/* There are several keys, since a node looks after only those whose first replica it is. */
static void only_future_records_are_settled_and_not_while_the_time_is_provisional(void **state)
{
    struct rig *f = *state;
    struct redating r = {.replica = f->r};
    struct got g = {0};

    for (unsigned i = 0; i < 26; i++) {
        char past[] = "?past", future[] = "?future";

        past[0] = future[0] = (char)('a' + i);
        assert_int_equal(rig_accept_tombstone(f, past, NOW_US - 2, &g), ANS_ACCEPTED);
        assert_int_equal(rig_accept_tombstone(f, future, 2 * BALLOT_LEAD_MAX_US, &g), ANS_ACCEPTED);
    }
    got_fini(&g);
    era_follow_time(f->r, now);
    now.is_provisional = true;
    take_steps(&r);
    assert_int_equal(n_settled, 0);
    now.is_provisional = false;
    take_steps(&r);
    assert_true(n_settled > 0);
    redating_fini(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            only_future_records_are_settled_and_not_while_the_time_is_provisional, rig_setup,
            rig_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
