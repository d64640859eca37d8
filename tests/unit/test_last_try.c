/*
 * test_last_try.c - an operation retries until its deadline, even past a silent node. Its last try
 * may have too little time, so the error must say why the earlier tries failed. The test plays the
 * nodes.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <string.h>

#include "tests/lib/unit/edits.h"
#include "tests/lib/unit/hand.h"

#define TIMEOUT_MS 5000U
#define LATE_MS 4000U /* leaves time for a retry after the longest pause */
#define EARLY_MS 100U
#define KEY span_str("k")

struct fixture {
    struct hand h;
    int err;
    struct err why;
};

static int setup(void **state)
{
    return hand_setup(state, sizeof(struct fixture), 3, 3, TIMEOUT_MS);
}

static void note_result(struct fixture *f, int err, const struct err *why)
{
    f->err = err;
    f->why = *why;
}

static void on_read(void *arg, struct read_result *res)
{
    note_result(arg, res->err, &res->why);
}

static void on_written(void *arg, struct write_result *res)
{
    note_result(arg, res->err, &res->why);
}

static void on_listed(void *arg, struct list_result *res)
{
    note_result(arg, res->err, &res->why);
}

static void start_write(struct fixture *f)
{
    struct write_args args = {.key = KEY, .edit = store_empty};

    assert_non_null(client_write(f->h.client, &args, on_written, f));
}

/* All nodes report an error at that time. Returns the first call of the next try. */
static unsigned fail_first_try(struct fixture *f, unsigned at_ms)
{
    struct answer error = {.kind = ANS_ERROR, .status = 503, .text = span_str("shutting down")};
    unsigned i = 0;

    hand_run_until(&f->h, HAND_START_US + at_ms * 1000ULL);
    for (; i < f->h.n_calls; i++)
        hand_answer(&f->h, i, error, 5);
    while (f->h.n_calls == i) {
        assert_int_equal(f->err, 0);
        hand_run_until(&f->h, f->h.now_us + 1000);
    }
    return i;
}

static void assert_fails_with(struct fixture *f, const char *reason)
{
    hand_run_out(&f->h);
    assert_int_equal(f->err, -EHOSTDOWN);
    if (strstr(f->why.msg, reason) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", f->why.msg, reason);
}

static void a_write_reports_the_earlier_error(void **state)
{
    start_write(*state);
    (void)fail_first_try(*state, LATE_MS);
    assert_fails_with(*state, "shutting down");
}

static void a_listing_reports_the_earlier_error(void **state)
{
    struct fixture *f = *state;

    assert_non_null(client_list(f->h.client, &(struct list_args){.limit = 1}, on_listed, f));
    (void)fail_first_try(f, LATE_MS);
    assert_fails_with(f, "shutting down");
}

static void a_read_that_fetches_a_value_to_repair_reports_the_earlier_error(void **state)
{
    struct fixture *f = *state;
    struct record newer = {.version = {10, 7, 0}, .seq = 1, .size = 3};
    const uint64_t sum = 0;
    unsigned first;

    newer.sums = span_of(&sum, sizeof(sum));
    assert_non_null(client_read(f->h.client, &(struct read_args){.key = KEY}, on_read, f));
    first = fail_first_try(f, LATE_MS);
    hand_answer(&f->h, first, (struct answer){.kind = ANS_STATE, .record = newer}, 5);
    hand_say(&f->h, first + 1, ANS_STATE);
    assert_fails_with(f, "shutting down");
}

static void a_try_that_had_enough_time_reports_the_silent_nodes(void **state)
{
    start_write(*state);
    (void)fail_first_try(*state, EARLY_MS);
    assert_fails_with(*state, "no answer yet");
}

/* The first node responds, the second is briefly unavailable, and the third stays silent. */
static void assert_second_is_asked_again(struct fixture *f, enum answer_kind response)
{
    enum message_kind request = hand_message(&f->h, 1).kind;
    unsigned second = f->h.calls[1]->node;

    hand_say(&f->h, 0, response);
    hand_answer(&f->h, 1, (struct answer){.kind = ANS_ERROR, .status = 503}, 5);
    while (f->h.n_calls == 3 && f->h.now_us < HAND_START_US + TIMEOUT_MS * 1000ULL / 2)
        hand_run_until(&f->h, f->h.now_us + 1000);
    (void)hand_find(&f->h, request, second);
}

static void a_silent_node_does_not_keep_a_write_from_retrying(void **state)
{
    start_write(*state);
    assert_second_is_asked_again(*state, ANS_PROMISE);
}

static void a_silent_node_does_not_keep_a_read_from_retrying(void **state)
{
    struct fixture *f = *state;

    assert_non_null(client_read(f->h.client, &(struct read_args){.key = KEY}, on_read, f));
    assert_second_is_asked_again(f, ANS_STATE);
}

/* Likewise for the last three calls of a write, whose silent node answers probes. */
static void assert_write_retries_past_a_lost_response(struct fixture *f, enum answer_kind response)
{
    unsigned n_calls = f->h.n_calls, second = f->h.calls[n_calls - 2]->node;

    hand_say(&f->h, n_calls - 3, response);
    hand_answer(&f->h, n_calls - 2, (struct answer){.kind = ANS_ERROR, .status = 503}, 5);
    while (f->h.n_calls == n_calls && f->err == 0) {
        for (unsigned node = 0; node < 3; node++)
            health_answered(f->h.health, node, f->h.now_us, 1000, false, 1, 5);
        hand_run_until(&f->h, f->h.now_us + 1000);
    }
    assert_int_equal(f->err, 0);
    assert_true(f->h.now_us >= HAND_START_US + TIMEOUT_MS * 1000ULL / 2);
    (void)hand_find(&f->h, MSG_PREPARE, second);
}

static void a_node_that_answers_only_probes_does_not_keep_a_write_from_retrying(void **state)
{
    start_write(*state);
    assert_write_retries_past_a_lost_response(*state, ANS_PROMISE);
}

static int edit_to_patch(void *patch, const struct record *cur, struct value cur_value,
                         struct draft *next)
{
    (void)cur, (void)cur_value;
    next->patch = patch;
    return 0;
}

static void a_lost_response_does_not_keep_the_write_of_a_tree_from_retrying(void **state)
{
    static struct patch zeros = {.size = 1 << 20};
    struct write_args args = {.key = KEY, .edit = edit_to_patch, .ctx = &zeros};
    struct fixture *f = *state;

    assert_non_null(client_write(f->h.client, &args, on_written, f));
    for (unsigned i = 0; i < 3; i++)
        hand_say(&f->h, i, ANS_PROMISE);
    hand_run(&f->h);
    assert_int_equal(f->h.n_calls, 6);
    assert_true(hand_message(&f->h, 3).record.flags & RECORD_TREE);
    assert_write_retries_past_a_lost_response(f, ANS_ACCEPTED);
}

/* The nodes answer probes, and other transfers make progress, but the operation gets nothing. */
static void run_on_a_full_link(struct fixture *f, unsigned until_ms)
{
    while (f->err == 0 && f->h.now_us < HAND_START_US + until_ms * 1000ULL) {
        for (unsigned node = 0; node < 3; node++) {
            health_answered(f->h.health, node, f->h.now_us, 1000, false, 1, 5);
            health_note_progress(f->h.health, node, f->h.now_us);
        }
        hand_run_until(&f->h, f->h.now_us + 100000);
    }
}

static void assert_four_timeouts_on_a_full_link(struct fixture *f)
{
    run_on_a_full_link(f, 4 * TIMEOUT_MS);
    assert_int_equal(f->err, -EHOSTDOWN);
    assert_int_equal(f->h.now_us, HAND_START_US + 4000ULL * TIMEOUT_MS);
}

static void a_write_behind_other_transfers_gets_more_time(void **state)
{
    start_write(*state);
    assert_four_timeouts_on_a_full_link(*state);
}

static void a_read_behind_other_transfers_gets_more_time(void **state)
{
    struct fixture *f = *state;

    assert_non_null(client_read(f->h.client, &(struct read_args){.key = KEY}, on_read, f));
    assert_four_timeouts_on_a_full_link(f);
}

static void a_listing_behind_other_transfers_gets_more_time(void **state)
{
    struct fixture *f = *state;

    assert_non_null(client_list(f->h.client, &(struct list_args){.limit = 1}, on_listed, f));
    assert_four_timeouts_on_a_full_link(f);
}

/* Just before the deadline, the nodes disagree on whether a key is below the name. */
static void a_late_listing_of_a_lookup_shares_that_time(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = KEY, .peek = true};
    struct entry child = {.key = span_str("k/a"), .version = {10, 7, 0}};

    assert_non_null(client_read(f->h.client, &args, on_read, f));
    run_on_a_full_link(f, TIMEOUT_MS - EARLY_MS);
    hand_answer(&f->h, 0, (struct answer){.kind = ANS_STATE, .has_peek = true, .peek = child}, 5);
    hand_say(&f->h, 1, ANS_STATE);
    hand_say(&f->h, 2, ANS_STATE);
    assert_int_equal(hand_message(&f->h, f->h.n_calls - 1).kind, MSG_LIST);
    assert_four_timeouts_on_a_full_link(f);
}

static void a_late_fetch_of_a_write_shares_that_time(void **state)
{
    struct fixture *f = *state;
    struct write_args args = {.key = KEY, .edit = store_empty, .want_value = true};
    struct record stored = {.version = {10, 7, 0}, .seq = 1, .size = 3};
    const uint64_t sum = 0;

    stored.sums = span_of(&sum, sizeof(sum));
    assert_non_null(client_write(f->h.client, &args, on_written, f));
    run_on_a_full_link(f, TIMEOUT_MS - EARLY_MS);
    for (unsigned i = 0; i < 3; i++)
        hand_answer(&f->h, i, (struct answer){.kind = ANS_PROMISE, .record = stored}, 5);
    assert_int_equal(hand_message(&f->h, f->h.n_calls - 1).kind, MSG_READ);
    assert_four_timeouts_on_a_full_link(f);
}

static void one_full_replica_does_not_take_that_time_away(void **state)
{
    struct fixture *f = *state;

    start_write(f);
    hand_answer(&f->h, 0, (struct answer){.kind = ANS_ERROR, .status = 507}, 5);
    hand_refuse(&f->h, 1, (struct ballot){.counter = 1, .proposer = BALLOT_PROPOSER_MAX});
    assert_four_timeouts_on_a_full_link(f);
}

static uint64_t n_crossed;

static uint64_t poll_crossed(struct call *call)
{
    (void)call;
    return n_crossed;
}

static void ignore_read(void *arg, struct read_result *res)
{
    (void)arg, (void)res;
}

/*
 * Returns after how many timeouts a read fails whose nodes answer only probes. Late in the first,
 * so many polls find that more of another read's response has arrived.
 */
static uint64_t count_timeouts_beside_a_response(struct fixture *f, unsigned n_polls)
{
    static const struct transport_ops ops = {.poll = poll_crossed};
    static struct transport carrier = {.ops = &ops};
    struct read_args other = {.key = span_str("other"), .want_value = true, .length = READ_ALL};
    unsigned first;

    assert_non_null(client_read(f->h.client, &(struct read_args){.key = KEY}, on_read, f));
    hand_run_until(&f->h, HAND_START_US + 750ULL * TIMEOUT_MS);
    first = f->h.n_calls;
    assert_non_null(client_read(f->h.client, &other, ignore_read, NULL));
    f->h.calls[first]->carrier = &carrier;
    n_crossed = 0;
    for (unsigned i = 0; f->err == 0; i++) {
        for (unsigned node = 0; node < 3; node++)
            health_answered(f->h.health, node, f->h.now_us, 1000, false, 1, 5);
        n_crossed += i < n_polls ? 100 : 0;
        hand_run_until(&f->h, f->h.now_us + 10000);
    }
    assert_int_equal(f->err, -EHOSTDOWN);
    return (f->h.now_us - HAND_START_US) / (1000ULL * TIMEOUT_MS);
}

static void a_response_that_one_poll_meets_half_read_prolongs_no_other_call(void **state)
{
    assert_int_equal(count_timeouts_beside_a_response(*state, 1), 1);
}

static void a_response_that_goes_on_arriving_prolongs_other_calls(void **state)
{
    assert_int_equal(count_timeouts_beside_a_response(*state, 2), 2);
}

static int setup_five_nodes(void **state)
{
    return hand_setup(state, sizeof(struct fixture), 5, 3, TIMEOUT_MS);
}

/* The key's own replicas are up and busy, but the other two nodes are down. */
static void assert_one_timeout_without_the_other_sets(struct fixture *f)
{
    while (f->err == 0) {
        assert_true(f->h.now_us <= HAND_START_US + 1000ULL * TIMEOUT_MS);
        for (unsigned node = 0; node < 5; node++) {
            if (layout_is_replica(f->h.cfg->layout, KEY, node)) {
                health_answered(f->h.health, node, f->h.now_us, 1000, false, 1, 5);
                health_note_progress(f->h.health, node, f->h.now_us);
            } else {
                health_failed(f->h.health, node, f->h.now_us, -ECONNREFUSED);
            }
        }
        hand_run_until(&f->h, f->h.now_us + 100000);
    }
    assert_int_equal(f->err, -EHOSTDOWN);
}

static void transfers_do_not_prolong_a_lookup_that_lacks_a_quorum(void **state)
{
    struct read_args args = {.key = KEY, .peek = true};
    struct fixture *f = *state;

    hand_convert(&f->h);
    assert_non_null(client_read(f->h.client, &args, on_read, f));
    assert_one_timeout_without_the_other_sets(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, hand_teardown)
        cmocka_unit_test_setup_teardown(transfers_do_not_prolong_a_lookup_that_lacks_a_quorum,
                                        setup_five_nodes, hand_teardown),
        TEST(a_write_reports_the_earlier_error),
        TEST(a_listing_reports_the_earlier_error),
        TEST(a_read_that_fetches_a_value_to_repair_reports_the_earlier_error),
        TEST(a_try_that_had_enough_time_reports_the_silent_nodes),
        TEST(a_silent_node_does_not_keep_a_write_from_retrying),
        TEST(a_silent_node_does_not_keep_a_read_from_retrying),
        TEST(a_node_that_answers_only_probes_does_not_keep_a_write_from_retrying),
        TEST(a_lost_response_does_not_keep_the_write_of_a_tree_from_retrying),
        TEST(a_write_behind_other_transfers_gets_more_time),
        TEST(a_read_behind_other_transfers_gets_more_time),
        TEST(a_listing_behind_other_transfers_gets_more_time),
        TEST(a_late_listing_of_a_lookup_shares_that_time),
        TEST(a_late_fetch_of_a_write_shares_that_time),
        TEST(one_full_replica_does_not_take_that_time_away),
        TEST(a_response_that_one_poll_meets_half_read_prolongs_no_other_call),
        TEST(a_response_that_goes_on_arriving_prolongs_other_calls),
    };

    return cmocka_run_group_tests_name("last_try", tests, NULL, NULL);
}
