/* test_read_one.c - READs that take one replica's word: which replicas they ask, what they believe,
 * and when a majority decides after all. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdlib.h>

#include "common/client/register/hooks.h" /* for the number of mends under way */
#include "tests/lib/unit/hand.h"

struct fixture {
    struct hand h;
    unsigned n_done;
    int err;
    struct ballot version;
    bool lone, has_child, followed;
};

static int setup_with(void **state, unsigned n_nodes, unsigned n_replicas)
{
    return hand_setup(state, sizeof(struct fixture), n_nodes, n_replicas, 1000);
}

static int setup(void **state)
{
    return setup_with(state, 3, 3);
}

static int setup_five(void **state)
{
    return setup_with(state, 5, 3);
}

static int setup_five_replicas(void **state)
{
    return setup_with(state, 5, 5);
}

static void on_read(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    f->n_done++;
    f->err = res->err;
    f->version = res->rec.rec.version;
    f->lone = res->lone;
    f->has_child = res->has_child;
    f->followed = res->followed;
}

static const struct record newer = {.version = {10, 7, 0}, .seq = 1, .n_recent = 1, .recent = {3}};
static const struct record older = {.version = {5, 7, 0}, .seq = 0};
static const struct record nothing = {0};
static const struct record deleted = {.version = {8, 7, 0}, .seq = 1, .flags = RECORD_TOMBSTONE};

static void says(struct fixture *f, unsigned i, const struct record *rec)
{
    hand_answer(&f->h, i, (struct answer){.kind = ANS_STATE, .record = *rec}, 5);
}

static void start(struct fixture *f, const struct read_args *args)
{
    assert_non_null(client_read(f->h.client, args, on_read, f));
}

static const struct read_args of_one = {.key = {(const uint8_t *)"k", 1}, .from = READ_ONE};
static const struct read_args in_need = {.key = {(const uint8_t *)"k", 1},
                                         .from = READ_ONE_IN_NEED};

/* From now on the replica at that place in ring order counts as down. */
static void dies(struct fixture *f, unsigned place)
{
    unsigned node = ring_replicas(f->h.cfg->ring, span_str("k"))[place];

    health_failed(f->h.health, node, f->h.now_us, -ECONNREFUSED);
}

/* --- READ_ONE -------------------------------------------------------------------------------- */

static void the_first_replica_is_asked_and_believed(void **state)
{
    struct fixture *f = *state;

    start(f, &of_one);
    assert_int_equal(f->h.n_calls, 1);
    assert_int_equal(hand_place(&f->h, 0), 0);
    says(f, 0, &older);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, 0);
    assert_int_equal(f->version.counter, 5);
    assert_true(f->lone);
    assert_false(f->followed); /* or stale data would be kept for long */
    assert_int_equal(f->h.n_calls, 1);
}

static void one_that_is_down_is_passed_over(void **state)
{
    struct fixture *f = *state;

    dies(f, 0);
    start(f, &of_one);
    assert_int_equal(f->h.n_calls, 1);
    assert_int_equal(hand_place(&f->h, 0), 1);
    says(f, 0, &newer);
    assert_true(f->n_done == 1 && f->lone);
}

static void one_that_fails_or_has_nothing_leads_to_the_next(void **state)
{
    struct fixture *f = *state;

    start(f, &of_one);
    hand_fail(&f->h, 0, -ECONNRESET);
    assert_int_equal(hand_place(&f->h, 1), 1);
    says(f, 1, &nothing);
    assert_int_equal(hand_place(&f->h, 2), 2);
    says(f, 2, &newer);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
}

static void one_that_is_slow_leads_to_the_next(void **state)
{
    struct fixture *f = *state;

    start(f, &of_one);
    hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US);
    assert_int_equal(f->h.n_calls, 2);
    assert_int_equal(hand_place(&f->h, 1), 1);
    says(f, 1, &older);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->version.counter, 5);
    hand_fail(&f->h, 0, -ECONNRESET);
}

/* Waiting is better than an error, since no other replica could answer instead. */
static void the_only_replica_that_is_up_is_waited_for_however_slow(void **state)
{
    struct fixture *f = *state;

    dies(f, 1);
    dies(f, 2);
    start(f, &of_one);
    hand_run_until(&f->h, f->h.now_us + 2 * HEALTH_SLOW_MIN_US);
    assert_int_equal(f->h.n_calls, 1);
    assert_int_equal(f->n_done, 0);
    says(f, 0, &older);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);

    start(f, &of_one);
    hand_run_out(&f->h);
    assert_int_equal(f->n_done, 2);
    assert_int_equal(f->err, -EHOSTDOWN);
}

static void a_majority_that_returns_meanwhile_is_asked(void **state)
{
    struct fixture *f = *state;
    const unsigned *replicas = ring_replicas(f->h.cfg->ring, span_str("k"));

    dies(f, 1);
    dies(f, 2);
    start(f, &of_one);
    hand_run_until(&f->h, f->h.now_us + 2 * HEALTH_SLOW_MIN_US);
    assert_int_equal(f->h.n_calls, 1);
    for (unsigned i = 1; i < 3; i++)
        health_answered(f->h.health, replicas[i], f->h.now_us, 100, false, 0, 5);
    hand_run_until(&f->h, f->h.now_us + HEALTH_SLOW_MIN_US);
    assert_true(f->h.n_calls >= 3);
    says(f, 1, &nothing);
    says(f, 2, &nothing);
    assert_true(f->n_done == 1 && f->err == 0 && !f->lone);
}

/* It may still be able to read what it has. */
static void one_whose_store_does_not_work_is_asked_last(void **state)
{
    struct fixture *f = *state;

    dies(f, 1);
    health_store(f->h.health, ring_replicas(f->h.cfg->ring, span_str("k"))[0], f->h.now_us, 0,
                 span_str("rocksdb"), span_str("it cannot be written"));
    start(f, &of_one);
    assert_int_equal(f->h.n_calls, 1);
    assert_int_equal(hand_place(&f->h, 0), 2);
    hand_fail(&f->h, 0, -ECONNREFUSED);
    assert_int_equal(f->h.n_calls, 2);
    assert_int_equal(hand_place(&f->h, 1), 0);
    says(f, 1, &older);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
}

/* A replica that still has the key is stale, and after the first answer the READ knows that. */
static void a_stale_replica_does_not_bring_back_a_deleted_key(void **state)
{
    struct fixture *f = *state;

    start(f, &of_one);
    says(f, 0, &deleted);
    says(f, 1, &older);
    assert_int_equal(f->n_done, 0);
    says(f, 2, &older);
    assert_int_equal(f->n_done, 0);
    assert_int_equal(f->h.n_calls, 5); /* a majority decides */
    says(f, 3, &deleted);
    says(f, 4, &deleted);
    assert_true(f->n_done == 1 && f->err == 0 && !f->lone);
    assert_int_equal(f->version.counter, 8);
}

static void a_newer_record_than_the_deletion_is_believed(void **state)
{
    struct fixture *f = *state;

    start(f, &of_one);
    says(f, 0, &deleted);
    says(f, 1, &newer);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
    assert_int_equal(f->version.counter, 10);
}

static unsigned n_mending(const struct fixture *f)
{
    return f->h.client->registers->background.n_mends;
}

static void a_replica_that_is_seen_to_be_stale_is_mended(void **state)
{
    struct fixture *f = *state;

    start(f, &of_one);
    says(f, 0, &older);
    assert_int_equal(n_mending(f), 0);
    start(f, &of_one);
    says(f, 1, &nothing);
    says(f, 2, &newer);
    assert_true(f->n_done == 2 && f->lone);
    assert_int_equal(n_mending(f), 1);
}

static void a_replica_that_is_seen_to_be_damaged_is_mended(void **state)
{
    struct fixture *f = *state;

    start(f, &of_one);
    hand_damaged(&f->h, 0);
    says(f, 1, &older);
    assert_true(f->n_done == 1 && f->lone);
    assert_int_equal(n_mending(f), 1);
}

static void what_is_older_than_the_caller_knows_is_as_good_as_nothing(void **state)
{
    struct fixture *f = *state;
    struct read_args args = of_one;

    args.at_least = newer.version;
    start(f, &args);
    says(f, 0, &older);
    assert_int_equal(f->n_done, 0);
    says(f, 1, &newer);
    assert_true(f->n_done == 1 && f->lone);
    assert_int_equal(f->version.counter, 10);
}

static void only_a_majority_can_say_that_there_is_no_such_key(void **state)
{
    struct fixture *f = *state;

    start(f, &of_one);
    for (unsigned i = 0; i < 3; i++)
        says(f, i, &nothing);
    assert_int_equal(f->n_done, 0);
    assert_int_equal(f->h.n_calls, 5);
    says(f, 3, &nothing);
    says(f, 4, &nothing);
    assert_true(f->n_done == 1 && f->err == 0 && !f->lone);
    assert_true(ballot_is_none(f->version));
}

static void a_key_that_is_not_found_without_a_majority_is_an_error(void **state)
{
    struct fixture *f = *state;

    dies(f, 1);
    dies(f, 2);
    start(f, &of_one);
    assert_int_equal(f->h.n_calls, 1);
    says(f, 0, &nothing);
    hand_run_out(&f->h);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, -EHOSTDOWN);
}

static void a_cancelled_read_ends_whatever_it_waits_for(void **state)
{
    struct fixture *f = *state;
    struct op *op = client_read(f->h.client, &of_one, on_read, f);

    op_cancel(op);
    hand_run(&f->h);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, -EINTR);
    hand_fail(&f->h, 0, -ECONNRESET);
    op = client_read(f->h.client, &of_one, on_read, f);
    for (unsigned i = 1; i < 3; i++)
        says(f, i, &nothing);
    assert_int_equal(f->n_done, 1); /* a majority is asked */
    op_cancel(op);
    hand_run(&f->h);
    assert_int_equal(f->n_done, 2);
    assert_int_equal(f->err, -EINTR);
}

/* --- READ_ONE_IN_NEED ------------------------------------------------------------------------ */

static void in_need_a_majority_is_asked_if_there_is_one(void **state)
{
    struct fixture *f = *state;

    dies(f, 0);
    start(f, &in_need);
    assert_int_equal(f->h.n_calls, 2);
    says(f, 0, &newer);
    assert_int_equal(f->n_done, 0);
    says(f, 1, &newer);
    assert_true(f->n_done == 1 && !f->lone);
}

static void in_need_one_replica_is_believed_without_a_majority(void **state)
{
    struct fixture *f = *state;

    dies(f, 0);
    dies(f, 2);
    start(f, &in_need);
    assert_int_equal(f->h.n_calls, 1);
    assert_int_equal(hand_place(&f->h, 0), 1);
    says(f, 0, &older);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
}

static void in_need_one_is_believed_when_the_majority_fails_meanwhile(void **state)
{
    struct fixture *f = *state;

    start(f, &in_need);
    hand_fail(&f->h, 0, -ECONNREFUSED);
    says(f, 1, &older);
    hand_fail(&f->h, 2, -ECONNREFUSED);
    assert_int_equal(f->n_done, 0);
    assert_int_equal(hand_place(&f->h, 3), 1);
    says(f, 3, &older);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
}

/*
 * First damage keeps the majority from agreeing, so that it is asked for records alone, and then
 * three of five nodes are gone. One whose value is damaged is not believed: another has an older
 * one, which can be read.
 */
static void in_need_one_with_a_whole_value_is_believed(void **state)
{
    struct fixture *f = *state;
    struct read_args args = in_need;
    struct record damaged = newer;
    uint64_t sum = 0;
    unsigned i = 5;

    args.want_value = true;
    args.length = READ_ALL;
    damaged.size = 1;
    damaged.sums = span_of(&sum, sizeof sum);
    start(f, &args);
    hand_damaged(&f->h, 0);
    hand_fail(&f->h, 1, -ECONNREFUSED);
    hand_fail(&f->h, 2, -ECONNREFUSED);
    assert_int_equal(hand_message(&f->h, i).flags, MSG_RECORD_ONLY);
    dies(f, 3);
    for (; hand_message(&f->h, i).flags == MSG_RECORD_ONLY; i++) {
        if (hand_place(&f->h, i) == 0)
            says(f, i, &damaged);
        else if (hand_place(&f->h, i) != 4)
            hand_fail(&f->h, i, -ECONNREFUSED);
    }
    assert_int_equal(hand_place(&f->h, i), 0);
    assert_int_equal(hand_message(&f->h, i).flags, MSG_WANT_VALUE | MSG_CONDITIONAL);
    hand_damaged(&f->h, i);
    assert_int_equal(hand_place(&f->h, i + 1), 4);
    says(f, i + 1, &older);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
    assert_int_equal(f->version.counter, 5);
}

static void in_need_one_is_believed_when_the_majority_freezes(void **state)
{
    struct fixture *f = *state;
    unsigned answered = 0;

    start(f, &in_need);
    for (unsigned i = 0; i < 3 && f->n_done == 0; i++) {
        hand_run_until(&f->h, f->h.now_us + HEALTH_SLOW_MIN_US);
        for (; answered < f->h.n_calls; answered++)
            if (hand_place(&f->h, answered) == 2)
                says(f, answered, &older);
    }
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
    for (unsigned i = 0; i < f->h.n_calls; i++)
        if (f->h.calls[i] != NULL)
            hand_fail(&f->h, i, -ECONNRESET);
}

/* Asks all three replicas; the one in the third place answers. */
static void ask_all_in_need(struct fixture *f)
{
    start(f, &in_need);
    hand_run_until(&f->h, HAND_START_US + HEALTH_HEDGE_MAX_US);
    assert_int_equal(f->h.n_calls, 3);
    assert_int_equal(hand_place(&f->h, 2), 2);
    says(f, 2, &older);
}

static void assert_the_third_is_believed(struct fixture *f)
{
    assert_int_equal(f->h.n_calls, 4);
    assert_int_equal(hand_place(&f->h, 3), 2);
    says(f, 3, &older);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
}

static void in_need_one_is_believed_when_the_majority_freezes_after_connecting_late(void **state)
{
    struct fixture *f = *state;

    ask_all_in_need(f);
    for (unsigned i = 0; i < 2; i++)
        f->h.calls[i]->begun_us = HAND_START_US + HEALTH_SLOW_MIN_US;
    hand_run_until(&f->h, HAND_START_US + 3 * HEALTH_SLOW_MIN_US);
    assert_the_third_is_believed(f);
}

static void in_need_one_is_believed_when_the_majority_freezes_later(void **state)
{
    struct fixture *f = *state;

    ask_all_in_need(f);
    for (unsigned i = 0; i < 2; i++)
        health_answered(f->h.health, f->h.calls[i]->node, f->h.now_us, 100, false, 1000, 5);
    hand_run_until(&f->h, HAND_START_US + 2 * HEALTH_SLOW_MIN_US);
    dies(f, 0);
    dies(f, 1);
    hand_run_until(&f->h, HAND_START_US + 3 * HEALTH_SLOW_MIN_US);
    assert_the_third_is_believed(f);
}

static void what_the_failed_majority_round_found_is_then_forgotten(void **state)
{
    struct fixture *f = *state;
    unsigned mend;

    for (unsigned i = 0; i < 3; i++)
        health_follow(f->h.health, i, f->h.now_us);
    start(f, &in_need);
    says(f, 0, &newer);
    says(f, 1, &older); /* they differ, so the third is asked */
    hand_fail(&f->h, 2, -ECONNREFUSED);
    hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US);
    mend = f->h.n_calls - 1; /* then the READ mends the stale one */
    assert_int_equal(hand_message(&f->h, mend).kind, MSG_ACCEPT);
    hand_fail(&f->h, mend, -ECONNREFUSED);
    assert_int_equal(f->n_done, 0);
    assert_int_equal(hand_place(&f->h, f->h.n_calls - 1), 0);
    says(f, f->h.n_calls - 1, &newer);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
    assert_false(f->followed);
}

/* --- with peek: what is below the key -------------------------------------------------------- */

static void all_nodes_that_are_up_are_asked_what_is_below(void **state)
{
    struct fixture *f = *state;
    struct read_args args = of_one;
    struct answer a = {.kind = ANS_STATE, .record = older, .has_peek = true};
    unsigned stranger = 5;

    args.peek = true;
    hand_convert(&f->h);
    start(f, &args);
    assert_int_equal(f->h.n_calls, 5);
    for (unsigned i = 0; i < 5; i++)
        if (!ring_is_replica(f->h.cfg->ring, span_str("k"), f->h.calls[i]->node))
            stranger = i;
    assert_int_not_equal(stranger, 5);
    for (unsigned i = 0; i < 5; i++) {
        assert_int_equal(f->n_done, 0);
        if (i != stranger)
            says(f, i, i == 0 ? &older : &nothing);
    }
    a.record = nothing;
    entry_of_record(&a.peek, span_str("k/child"), &newer);
    hand_answer(&f->h, stranger, a, 5);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone && f->has_child);
    assert_int_equal(f->version.counter, 5);
}

/* The replica that had the key is down by now. */
static void a_child_alone_does_not_bring_back_what_a_majority_round_had_found(void **state)
{
    struct fixture *f = *state;
    struct read_args args = in_need;
    struct answer a = {.kind = ANS_STATE, .has_peek = true};

    args.peek = true;
    entry_of_record(&a.peek, span_str("k/child"), &newer);
    start(f, &args);
    says(f, 0, &newer);
    says(f, 1, &nothing);
    hand_fail(&f->h, 2, -ECONNREFUSED);
    hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US);
    assert_int_equal(hand_message(&f->h, 3).kind, MSG_ACCEPT);
    dies(f, 0);
    hand_fail(&f->h, 3, -ENOMEM);
    assert_int_equal(f->h.n_calls, 5);
    assert_int_equal(hand_place(&f->h, 4), 1);
    hand_answer(&f->h, 4, a, 5);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone && f->has_child);
    assert_true(ballot_is_none(f->version));
}

static void of_several_that_answered_the_newest_is_believed(void **state)
{
    struct fixture *f = *state;
    struct read_args args = of_one;

    args.peek = true;
    start(f, &args);
    assert_int_equal(f->h.n_calls, 3);
    says(f, 0, &older);
    says(f, 1, &newer);
    says(f, 2, &older);
    assert_true(f->n_done == 1 && f->err == 0 && f->lone);
    assert_int_equal(f->version.counter, 10);
}

int main(void)
{
#define T(name) cmocka_unit_test_setup_teardown(name, setup, hand_teardown)
    const struct CMUnitTest tests[] = {
        T(the_first_replica_is_asked_and_believed),
        T(one_that_is_down_is_passed_over),
        T(one_that_fails_or_has_nothing_leads_to_the_next),
        T(one_that_is_slow_leads_to_the_next),
        T(the_only_replica_that_is_up_is_waited_for_however_slow),
        T(a_majority_that_returns_meanwhile_is_asked),
        T(one_whose_store_does_not_work_is_asked_last),
        T(a_stale_replica_does_not_bring_back_a_deleted_key),
        T(a_newer_record_than_the_deletion_is_believed),
        T(a_replica_that_is_seen_to_be_stale_is_mended),
        T(a_replica_that_is_seen_to_be_damaged_is_mended),
        T(what_is_older_than_the_caller_knows_is_as_good_as_nothing),
        T(only_a_majority_can_say_that_there_is_no_such_key),
        T(a_key_that_is_not_found_without_a_majority_is_an_error),
        T(a_cancelled_read_ends_whatever_it_waits_for),
        T(in_need_a_majority_is_asked_if_there_is_one),
        T(in_need_one_replica_is_believed_without_a_majority),
        T(in_need_one_is_believed_when_the_majority_fails_meanwhile),
        cmocka_unit_test_setup_teardown(in_need_one_with_a_whole_value_is_believed,
                                        setup_five_replicas, hand_teardown),
        T(in_need_one_is_believed_when_the_majority_freezes),
        T(in_need_one_is_believed_when_the_majority_freezes_after_connecting_late),
        T(in_need_one_is_believed_when_the_majority_freezes_later),
        T(what_the_failed_majority_round_found_is_then_forgotten),
        T(a_child_alone_does_not_bring_back_what_a_majority_round_had_found),
        T(of_several_that_answered_the_newest_is_believed),
        cmocka_unit_test_setup_teardown(all_nodes_that_are_up_are_asked_what_is_below, setup_five,
                                        hand_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
