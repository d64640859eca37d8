/*
 * test_write_then.c - two writes in sequence, the second prepared while the first is being stored,
 * with each answer given by the test.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdlib.h>

#include "common/client/format1/format1.h"
#include "common/proto/status.h"
#include "tests/lib/unit/hand.h"

#define TIMEOUT_MS 1000u

/* One of the two writes: what its edit returns, and its result. */
struct one {
    int says;
    unsigned n_edits;
    int err;
    bool certain;
};

struct both {
    struct one of[2];
    struct write_args args[2];
    bool done;
    struct op *op;
};

static int setup(void **state)
{
    return hand_setup(state, sizeof(struct hand), 3, 3, TIMEOUT_MS);
}

/* All operations must have ended. */
static int teardown(void **state)
{
    hand_fini(*state);
    free(*state);
    return 0;
}

/* --- helpers ---------------------------------------------------------------------------------- */

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct one *o = ctx;

    (void)cur;
    (void)cur_value;
    (void)next; /* an empty value */
    o->n_edits++;
    return o->says;
}

static void on_both(void *arg, struct write_result res[2])
{
    struct both *b = arg;

    assert_false(b->done);
    b->done = true;
    for (unsigned i = 0; i < 2; i++) {
        b->of[i].err = res[i].err;
        b->of[i].certain = res[i].certain;
    }
}

/* Writes "new", then "old". */
static void start(struct hand *h, struct both *b)
{
    b->args[0] = (struct write_args){.key = span_str("new"), .edit = edit, .ctx = &b->of[0]};
    b->args[1] = (struct write_args){.key = span_str("old"), .edit = edit, .ctx = &b->of[1]};
    b->op = client_write_then(h->client, b->args, on_both, b);
    assert_non_null(b->op);
}

/* Answers two of the three calls from the i-th on. Asserts that they are of that kind and key. */
static void majority_says(struct hand *h, unsigned i, enum message_kind asked, const char *key,
                          enum answer_kind answer)
{
    for (unsigned k = i; k < i + 2; k++) {
        struct message m = hand_message(h, k);

        assert_int_equal(m.kind, asked);
        assert_true(span_eq(m.key, span_str(key)));
        hand_say(h, k, answer);
    }
    hand_run(h);
}

/* Runs until the second write has its promises, while the first is being stored. */
static void prepare_both(struct hand *h, struct both *b)
{
    start(h, b);
    assert_int_equal(h->n_calls, 3);
    majority_says(h, 0, MSG_PREPARE, "new", ANS_PROMISE);
    assert_int_equal(h->n_calls, 9);
    majority_says(h, 6, MSG_PREPARE, "old", ANS_PROMISE);
}

/* --- tests ------------------------------------------------------------------------------------ */

static void the_second_is_decided_and_stored_after_the_first(void **state)
{
    struct hand *h = *state;
    struct both b = {0};

    prepare_both(h, &b);
    assert_int_equal(h->n_calls, 9);
    assert_int_equal(b.of[1].n_edits, 0);
    majority_says(h, 3, MSG_ACCEPT, "new", ANS_ACCEPTED);
    assert_int_equal(b.of[1].n_edits, 1);
    assert_int_equal(h->n_calls, 12);
    assert_false(b.done);
    majority_says(h, 9, MSG_ACCEPT, "old", ANS_ACCEPTED);
    assert_true(b.done);
    assert_int_equal(b.of[0].err, 0);
    assert_int_equal(b.of[1].err, 0);
}

static void the_second_tries_again_when_others_wrote_its_key_meanwhile(void **state)
{
    struct hand *h = *state;
    struct both b = {0};

    prepare_both(h, &b);
    majority_says(h, 3, MSG_ACCEPT, "new", ANS_ACCEPTED);
    hand_refuse(h, 9, (struct ballot){HAND_START_US + 5000, 9, 0});
    hand_refuse(h, 10, (struct ballot){HAND_START_US + 5000, 9, 0});
    hand_run_until(h, HAND_START_US + 1000 * TIMEOUT_MS / 2);
    majority_says(h, 12, MSG_PREPARE, "old", ANS_PROMISE);
    assert_int_equal(b.of[1].n_edits, 2);
    majority_says(h, 15, MSG_ACCEPT, "old", ANS_ACCEPTED);
    assert_true(b.done && b.of[0].err == 0 && b.of[1].err == 0);
}

static void nothing_is_sent_of_the_second_when_the_condition_of_the_first_fails(void **state)
{
    struct hand *h = *state;
    struct both b = {.of[0].says = -EEXIST};

    start(h, &b);
    majority_says(h, 0, MSG_PREPARE, "new", ANS_PROMISE);
    assert_true(b.done);
    assert_int_equal(h->n_calls, 3);
    assert_int_equal(b.of[0].err, -EEXIST);
    assert_true(b.of[1].err < 0 && b.of[1].certain);
}

static void the_second_is_never_decided_when_the_first_is_not_stored(void **state)
{
    struct hand *h = *state;
    struct both b = {0};

    prepare_both(h, &b);
    for (unsigned i = 3; i < 6; i++)
        hand_fail(h, i, -ECONNRESET);
    hand_run_out(h);
    assert_true(b.done);
    assert_int_equal(b.of[0].err, -EHOSTDOWN);
    assert_false(b.of[0].certain);
    assert_int_equal(b.of[1].n_edits, 0);
    assert_true(b.of[1].err < 0 && b.of[1].certain);
}

static void a_second_that_failed_ahead_of_its_turn_begins_anew_in_its_turn(void **state)
{
    struct hand *h = *state;
    struct both b = {0};

    start(h, &b);
    hand_run_until(h, HAND_START_US + 900 * TIMEOUT_MS);
    majority_says(h, h->n_calls - 3, MSG_PREPARE, "new", ANS_PROMISE);
    for (unsigned i = h->n_calls - 3; i < h->n_calls; i++)
        hand_answer(h, i, (struct answer){.kind = ANS_ERROR, .status = status_from_errno(-ENOSPC)},
                    5);
    hand_run(h);
    assert_false(b.done);
    majority_says(h, h->n_calls - 6, MSG_ACCEPT, "new", ANS_ACCEPTED);
    majority_says(h, h->n_calls - 3, MSG_PREPARE, "old", ANS_PROMISE);
    majority_says(h, h->n_calls - 3, MSG_ACCEPT, "old", ANS_ACCEPTED);
    assert_true(b.done && b.of[0].err == 0 && b.of[1].err == 0);
}

static void the_second_has_a_timeout_of_its_own(void **state)
{
    struct hand *h = *state;
    struct both b = {0};

    prepare_both(h, &b);
    hand_run_until(h, HAND_START_US + 900 * TIMEOUT_MS);
    majority_says(h, 3, MSG_ACCEPT, "new", ANS_ACCEPTED);
    hand_run_until(h, HAND_START_US + 1800 * TIMEOUT_MS);
    assert_false(b.done);
    hand_run_out(h);
    assert_true(b.done && b.of[0].err == 0 && b.of[1].err == -EHOSTDOWN);
}

static void a_cancel_ends_both(void **state)
{
    struct hand *h = *state;

    for (unsigned stored = 0; stored < 2; stored++) {
        struct both b = {0};
        unsigned n = h->n_calls;

        start(h, &b);
        majority_says(h, n, MSG_PREPARE, "new", ANS_PROMISE);
        majority_says(h, n + 6, MSG_PREPARE, "old", ANS_PROMISE);
        if (stored)
            majority_says(h, n + 3, MSG_ACCEPT, "new", ANS_ACCEPTED);
        op_cancel(b.op);
        hand_run(h);
        assert_true(b.done);
        assert_int_equal(b.of[0].err, stored ? 0 : -EINTR);
        assert_int_equal(b.of[1].err, -EINTR);
        assert_int_equal(b.of[1].certain, !stored);
    }
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(the_second_is_decided_and_stored_after_the_first, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(the_second_tries_again_when_others_wrote_its_key_meanwhile,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            nothing_is_sent_of_the_second_when_the_condition_of_the_first_fails, setup, teardown),
        cmocka_unit_test_setup_teardown(the_second_is_never_decided_when_the_first_is_not_stored,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_second_that_failed_ahead_of_its_turn_begins_anew_in_its_turn, setup, teardown),
        cmocka_unit_test_setup_teardown(the_second_has_a_timeout_of_its_own, setup, teardown),
        cmocka_unit_test_setup_teardown(a_cancel_ends_both, setup, teardown),
    };

    return cmocka_run_group_tests_name("write_then", tests, NULL, NULL);
}
