/*
 * test_background.c - read repair: what the client checks and mends on its own after a READ. The
 * test makes up all answers.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdlib.h>

#include "tests/lib/unit/hand.h"

#define TIMEOUT_MS 1000u
#define CHECKS 50u /* the most per second, and in one burst */

struct fixture {
    struct hand h;
    unsigned n_done;
    int err;
};

static const struct record newer = {.version = {10, 7, 0}, .flags = RECORD_TOMBSTONE, .seq = 3};
static const struct record none;
static const struct record older = {.version = {5, 7, 0}, .seq = 1};

static int setup(void **state)
{
    return hand_setup(state, sizeof(struct fixture), 3, 3, TIMEOUT_MS);
}

static void on_read(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    f->n_done++;
    f->err = res->err;
}

static void state(struct fixture *f, unsigned i, const struct record *rec)
{
    hand_answer(&f->h, i, (struct answer){.kind = ANS_STATE, .record = *rec}, 5);
}

/* Reads the key; its first two replicas agree on `newer`. */
static void read_key(struct fixture *f, const char *key)
{
    struct read_args args = {.key = span_str(key)};
    unsigned at = f->h.n_calls, n_done = f->n_done;

    assert_non_null(client_read(f->h.client, &args, on_read, f));
    assert_int_equal(f->h.n_calls, at + 2);
    state(f, at, &newer);
    state(f, at + 1, &newer);
    assert_int_equal(f->n_done, n_done + 1);
    assert_int_equal(f->err, 0);
}

/* Expects a mend, which begins with a READ of all three replicas, after a pause that lets a write
 * under way finish. Returns the number of its first call. */
static unsigned await_mending(struct fixture *f)
{
    unsigned at = f->h.n_calls;

    hand_run_until(&f->h, f->h.now_us + 30000);
    assert_int_equal(f->h.n_calls, at + 3);
    for (unsigned i = at; i < at + 3; i++)
        assert_int_equal(hand_message(&f->h, i).kind, MSG_READ);
    return at;
}

static void assert_no_mending(struct fixture *f)
{
    unsigned at = f->h.n_calls;

    hand_run_until(&f->h, f->h.now_us + 200000);
    assert_int_equal(f->h.n_calls, at);
}

/* --- checks ----------------------------------------------------------------------------------- */

static void the_replica_that_a_read_did_not_need_is_asked_for_its_version(void **state_)
{
    struct fixture *f = *state_;
    unsigned at;

    read_key(f, "k");
    assert_int_equal(f->h.n_calls, 3);
    assert_int_equal(hand_message(&f->h, 2).kind, MSG_READ);
    assert_int_equal(hand_message(&f->h, 2).flags, 0);
    assert_int_equal(hand_place(&f->h, 2), 2);
    state(f, 2, &older);
    at = await_mending(f);
    for (unsigned i = at; i < at + 3; i++)
        state(f, i, hand_place(&f->h, i) == 2 ? &older : &newer);
    assert_int_equal(hand_message(&f->h, at + 3).kind, MSG_ACCEPT);
    assert_int_equal(hand_place(&f->h, at + 3), 2);
    hand_say(&f->h, at + 3, ANS_ACCEPTED);
    assert_int_equal(hand_n_open(&f->h), 0);
}

static void a_replica_that_agrees_or_is_ahead_is_left_alone(void **state_)
{
    struct fixture *f = *state_;
    struct record ahead = newer;

    read_key(f, "k");
    state(f, 2, &newer);
    assert_no_mending(f);
    ahead.version.counter++; /* by a write under way, which will reach the others itself */
    read_key(f, "k");
    state(f, 5, &ahead);
    assert_no_mending(f);
}

/* A replica that is still storing the value must not be sent a second copy. */
static void a_replica_has_time_to_store_a_large_value_before_it_is_mended(void **state_)
{
    struct fixture *f = *state_;
    struct read_args args = {.key = span_str("k")};
    struct record large = {.version = {10, 7, 0}, .seq = 3, .size = 64u << 20};
    struct buf sums = {0};

    for (unsigned i = 0; i < 64; i++)
        buf_u64(&sums, i);
    large.sums = buf_span(&sums);
    assert_non_null(client_read(f->h.client, &args, on_read, f));
    for (unsigned i = 0; i < 3; i++)
        state(f, i, i < 2 ? &large : &older);
    assert_int_equal(f->n_done, 1);
    assert_no_mending(f);
    hand_run_until(&f->h, f->h.now_us + 6400000); /* what its writer's ACCEPT is allowed */
    assert_int_equal(f->h.n_calls, 6); /* only now the mend begins */
    buf_fini(&sums);
}

static void a_replica_that_is_down_or_recovering_is_not_asked(void **state_)
{
    struct fixture *f = *state_;
    unsigned last = ring_replicas(f->h.cfg->ring, span_str("k"))[2];

    health_answered(f->h.health, last, HAND_START_US, 100, false, 1000, 5);
    health_hello(f->h.health, last, 0, 0, 0, true);
    read_key(f, "k");
    assert_int_equal(f->h.n_calls, 2);
    health_hello(f->h.health, last, 0, 0, 0, false);
    health_failed(f->h.health, last, HAND_START_US, -ECONNREFUSED);
    read_key(f, "k");
    assert_int_equal(f->h.n_calls, 4);
}

static void many_reads_are_followed_by_a_few_checks_only(void **state_)
{
    struct fixture *f = *state_;
    unsigned n;

    for (unsigned i = 0; i < CHECKS + 10; i++) {
        read_key(f, "k");
        while (hand_n_open(&f->h) > 0)
            state(f, f->h.n_calls - 1, &newer);
    }
    assert_int_equal(f->h.n_calls, 2 * (CHECKS + 10) + CHECKS);
    hand_run_until(&f->h, f->h.now_us + 2 * 1000000 / CHECKS);
    n = f->h.n_calls;
    for (unsigned i = 0; i < 5; i++) {
        read_key(f, "k");
        while (hand_n_open(&f->h) > 0)
            state(f, f->h.n_calls - 1, &newer);
    }
    assert_int_equal(f->h.n_calls, n + 2 * 5 + 2);
}

static void a_read_of_one_version_looks_for_nothing_else(void **state_)
{
    struct fixture *f = *state_;
    struct read_args args = {.key = span_str("k"), .pin = newer.version};

    assert_non_null(client_read(f->h.client, &args, on_read, f));
    assert_int_equal(f->h.n_calls, 1);
    state(f, 0, &newer);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->h.n_calls, 1);
}

/* --- what a READ sees itself ------------------------------------------------------------------ */

static void an_answer_that_comes_after_the_result_is_looked_at(void **state_)
{
    struct fixture *f = *state_;
    struct read_args args = {.key = span_str("k")};

    assert_non_null(client_read(f->h.client, &args, on_read, f));
    hand_run_until(&f->h, HAND_START_US + HEALTH_HEDGE_MAX_US);
    assert_int_equal(f->h.n_calls, 3); /* both were slow, so the third was asked, too */
    state(f, 0, &newer);
    state(f, 2, &newer);
    assert_int_equal(f->n_done, 1);
    assert_no_mending(f);
    state(f, 1, &older);
    (void)await_mending(f);
    hand_run_out(&f->h);
}

/* It was asked only for keys below this one, and naturally has no record of the key itself. */
static void a_late_answer_of_another_node_says_nothing_of_the_key(void **state_)
{
    struct fixture *f = *state_;
    struct read_args args = {.key = span_str("k"), .peek = true};
    unsigned other = 0;

    hand_fini(&f->h);
    hand_init(&f->h, 4, 3, TIMEOUT_MS);
    hand_convert(&f->h);
    while (ring_is_replica(f->h.cfg->ring, span_str("k"), other))
        other++;
    assert_non_null(client_read(f->h.client, &args, on_read, f));
    hand_run_until(&f->h, HAND_START_US + 4 * HEALTH_HEDGE_MAX_US);
    assert_int_equal(f->h.n_calls, 4); /* all are slow */
    for (unsigned i = 0; i < 4; i++)
        if (f->h.calls[i]->node != other)
            state(f, i, &newer);
    assert_int_equal(f->n_done, 1);
    state(f, hand_find(&f->h, MSG_READ, other), &none);
    assert_no_mending(f);
}

static void a_replica_that_found_damage_is_mended(void **state_)
{
    struct fixture *f = *state_;
    struct read_args args = {.key = span_str("k")};

    assert_non_null(client_read(f->h.client, &args, on_read, f));
    hand_damaged(&f->h, 0);
    state(f, 1, &newer);
    state(f, 2, &newer);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, 0);
    (void)await_mending(f);
    hand_run_out(&f->h);
}

/* Two of three replicas are damaged. Storing the same version again may be enough to heal them. */
static void damage_that_stands_in_the_way_of_a_read_is_mended_while_it_tries(void **state_)
{
    struct fixture *f = *state_;
    struct read_args args = {.key = span_str("k"), .timeout_ms = 10000};
    unsigned at;

    assert_non_null(client_read(f->h.client, &args, on_read, f));
    hand_damaged(&f->h, 0);
    hand_damaged(&f->h, 1);
    state(f, 2, &newer);
    assert_int_equal(f->n_done, 0);
    hand_run_until(&f->h, HAND_START_US + 30000);
    assert_int_equal(f->h.n_calls, 9); /* three for its next try, three for the mend */
    for (unsigned i = 3; i < f->h.n_calls; i++) {
        if (hand_message(&f->h, i).kind == MSG_ACCEPT)
            hand_say(&f->h, i, ANS_ACCEPTED);
        else if (hand_place(&f->h, i) < 2)
            hand_damaged(&f->h, i);
        else
            state(f, i, &newer);
    }
    assert_int_equal(f->n_done, 0);
    at = f->h.n_calls;
    hand_run_until(&f->h, f->h.now_us + 10000);
    state(f, at, &newer);
    state(f, at + 1, &newer);
    assert_true(f->n_done == 1 && f->err == 0);
    hand_run_out(&f->h);
}

/* --- limits ----------------------------------------------------------------------------------- */

static void few_keys_are_mended_at_a_time_and_each_once(void **state_)
{
    struct fixture *f = *state_;
    char key[] = "k0";
    unsigned n_asked[8] = {0};

    for (unsigned i = 0; i < 8; i++, key[1]++) {
        for (unsigned twice = 0; twice < 2; twice++) {
            read_key(f, key);
            state(f, f->h.n_calls - 1, &older);
        }
    }
    assert_int_equal(hand_n_open(&f->h), 0);
    hand_run_until(&f->h, f->h.now_us + 30000);
    assert_int_equal(hand_n_open(&f->h), 4 * 3);
    for (unsigned i = f->h.n_calls - 4 * 3; i < f->h.n_calls; i++)
        n_asked[hand_message(&f->h, i).key.data[1] - '0']++;
    for (unsigned i = 0; i < 8; i++)
        assert_true(n_asked[i] == 0 || n_asked[i] == 3); /* no key is mended twice at once */
    hand_run_out(&f->h);
}

/* --- stopping --------------------------------------------------------------------------------- */

static void stopping_ends_what_is_under_way_and_nothing_new_begins(void **state_)
{
    struct fixture *f = *state_;
    unsigned at;

    read_key(f, "mended"); /* its mend will be fetching the value */
    state(f, f->h.n_calls - 1, &older);
    at = await_mending(f);
    for (unsigned i = at; i < at + 3; i++) {
        struct buf sums = {0};
        struct record rec = newer;

        record_sums(&sums, span_str("value"));
        rec.flags = 0;
        rec.size = 5;
        rec.sums = buf_span(&sums);
        state(f, i, i == at ? &rec : &older);
        buf_fini(&sums);
    }
    assert_int_equal(hand_message(&f->h, at + 3).kind, MSG_READ);
    assert_true(hand_message(&f->h, at + 3).flags & MSG_WANT_VALUE);
    read_key(f, "waits to be mended");
    state(f, f->h.n_calls - 1, &older);
    read_key(f, "is checked");
    assert_int_equal(hand_n_open(&f->h), 2);
    client_stop_background(f->h.client);
    at = f->h.n_calls;
    hand_run_out(&f->h);
    read_key(f, "too late");
    assert_int_equal(f->h.n_calls, at + 2);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hand_teardown)
        TEST(the_replica_that_a_read_did_not_need_is_asked_for_its_version),
        TEST(a_replica_that_agrees_or_is_ahead_is_left_alone),
        TEST(a_replica_has_time_to_store_a_large_value_before_it_is_mended),
        TEST(a_replica_that_is_down_or_recovering_is_not_asked),
        TEST(many_reads_are_followed_by_a_few_checks_only),
        TEST(a_read_of_one_version_looks_for_nothing_else),
        TEST(an_answer_that_comes_after_the_result_is_looked_at),
        TEST(a_late_answer_of_another_node_says_nothing_of_the_key),
        TEST(a_replica_that_found_damage_is_mended),
        TEST(damage_that_stands_in_the_way_of_a_read_is_mended_while_it_tries),
        TEST(few_keys_are_mended_at_a_time_and_each_once),
        TEST(stopping_ends_what_is_under_way_and_nothing_new_begins),
    };

    return cmocka_run_group_tests_name("background", tests, NULL, NULL);
}
