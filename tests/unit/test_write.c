/*
 * test_write.c - WRITE, with each answer given by the test: ballots, turns of one key, what the
 * report waits for, the present value, and time limits.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "common/client/round/op.h"
#include "tests/lib/stores/flat_writer.h"
#include "tests/lib/unit/edits.h"
#include "tests/lib/unit/hand.h"
#include "tests/lib/unit/layouts.h"

#define START_US HAND_START_US
#define TIMEOUT_MS 1000u
#define REPORT_MS 100u

struct outcome {
    bool done, certain, explained, existed;
    int err;
    uint64_t at_us;
    struct hand *h;
};

static int setup(void **state)
{
    return hand_setup(state, sizeof(struct hand), 3, 3, TIMEOUT_MS);
}

/* All operations must have ended. */
static int teardown(void **state)
{
    writes_flat_values = false;
    hand_fini(*state);
    free(*state);
    return 0;
}

/* --- helpers ---------------------------------------------------------------------------------- */

static void on_write(void *arg, struct write_result *res)
{
    struct outcome *o = arg;

    assert_false(o->done);
    o->done = true;
    o->err = res->err;
    o->certain = res->certain;
    o->existed = res->existed;
    o->explained = strstr(res->why.msg, "no answer yet") != NULL;
    o->at_us = o->h->now_us;
}

static void start(struct hand *h, struct outcome *o, const char *key, uint32_t report_ms)
{
    struct write_args args = {
        .key = span_str(key), .edit = store_empty, .report_wait_ms = report_ms};

    *o = (struct outcome){.h = h};
    assert_non_null(client_write(h->client, &args, on_write, o));
}

static unsigned node_down(struct hand *h, unsigned place)
{
    unsigned node = ring_replicas(h->cfg->ring, span_str("k"))[place];

    health_answered(h->health, node, START_US, 100, false, 1000, 5);
    health_failed(h->health, node, START_US, -ECONNREFUSED);
    return node;
}

/* --- ballots ---------------------------------------------------------------------------------- */

/* The clock stands still, jumps a day ahead, is set back, and reaches the same times again. */
static void no_ballot_is_used_twice(void **state)
{
    static const unsigned days[] = {0, 0, 1, 1, 0, 0, 1, 1};
    struct ballot used[sizeof(days) / sizeof(days[0])];
    struct hand *h = *state;

    for (size_t i = 0; i < sizeof(days) / sizeof(days[0]); i++) {
        h->now_us = START_US + days[i] * UINT64_C(86400000000);
        used[i] = client_ballot(h->client, 0);
        for (size_t k = 0; k < i; k++)
            assert_int_not_equal(ballot_cmp(used[k], used[i]), 0);
    }
}

static void a_counter_that_no_clock_can_reach_is_not_believed(void **state)
{
    struct hand *h = *state;
    struct outcome first;
    uint64_t before, after;

    start(h, &first, "k", 0);
    before = hand_message(h, 0).ballot.counter;
    for (unsigned i = 0; i < 3; i++)
        hand_refuse(h, i, (struct ballot){UINT64_MAX, 1, 0});
    hand_run_until(h, START_US + 1000 * TIMEOUT_MS / 2);
    assert_true(h->n_calls >= 6);
    after = hand_message(h, 3).ballot.counter;
    assert_true(after > before && after < BALLOT_COUNTER_MAX);
    hand_run_out(h);
    assert_true(first.done);
}

/* Grants a turn at once, if the write asks for one. */
static void await_attempt(struct hand *h)
{
    for (;; hand_run_until(h, h->now_us + 1000)) {
        for (unsigned i = 0; i < h->n_calls; i++)
            if (h->calls[i] != NULL && hand_message(h, i).kind == MSG_TURN)
                hand_answer(h, i, (struct answer){.kind = ANS_TURN, .turn.status = TURN_GRANTED},
                            1);
        if (hand_n_open(h) > 0)
            return;
    }
}

/*
 * Waits for the next attempt, and has the nodes promise. All but node 1 name this record, as stored
 * just below the ballot. Returns the record of the ACCEPT.
 */
static struct record promise_with(struct hand *h, struct record rec)
{
    await_attempt(h);
    if (rec.seq > 0) {
        rec.version = hand_message(h, hand_find(h, MSG_PREPARE, 0)).ballot;
        rec.version.counter--;
    }
    for (unsigned node = 0; node < 3; node++) {
        struct answer a = {.kind = ANS_PROMISE};

        if (node != 1)
            a.record = rec;
        hand_answer(h, hand_find(h, MSG_PREPARE, node), a, 1);
    }
    return hand_message(h, hand_find(h, MSG_ACCEPT, 0)).record;
}

static void end_accepts(struct hand *h, struct answer a)
{
    for (unsigned node = 0; node < 3; node++)
        hand_answer(h, hand_find(h, MSG_ACCEPT, node), a, 1);
}

/* Each replica may have stored the ACCEPT, and refused its duplicate after a rival's PREPARE. */
static void a_refusal_by_all_replicas_leaves_the_outcome_unknown(void **state)
{
    struct answer refusal = {.kind = ANS_REFUSE, .ballot = {.proposer = 1}};
    struct hand *h = *state;
    struct outcome o;

    start(h, &o, "k", 0);
    refusal.ballot.counter = promise_with(h, (struct record){0}).version.counter + 1;
    end_accepts(h, refusal);
    hand_run_out(h);
    assert_true(o.done && o.err < 0);
    assert_false(o.certain);
}

/* Outbids a write until it asks for a turn. Returns that replica's place in the ring's order. */
static unsigned place_of_arbiter(struct hand *h, unsigned n_down)
{
    struct answer refusal = {.kind = ANS_REFUSE, .ballot = {.proposer = 1}};
    unsigned i = h->n_calls, place;
    struct outcome o;

    for (place = 0; place < n_down; place++)
        (void)node_down(h, place);
    for (start(h, &o, "k", 0);; i++) {
        while (i == h->n_calls && !o.done)
            hand_run_until(h, h->now_us + 1000);
        assert_false(o.done);
        if (hand_message(h, i).kind == MSG_TURN)
            break;
        refusal.ballot.counter = hand_message(h, i).ballot.counter + 1;
        if (hand_place(h, i) < n_down)
            hand_fail(h, i, -ECONNREFUSED);
        else
            hand_answer(h, i, refusal, 5);
    }
    place = hand_place(h, i);
    hand_run_out(h);
    return place;
}

static void the_arbiter_is_the_first_live_replica(void **state)
{
    struct hand *h = *state;

    assert_int_equal(place_of_arbiter(h, 0), 0);
    assert_int_equal(place_of_arbiter(h, 1), 1);
}

/* The second attempt meets another writer's record, which then loses to that of the first. */
static void a_retried_write_knows_that_it_created_the_key(void **state)
{
    struct record rival = {.seq = 1, .n_recent = 1, .recent = {99}}, own;
    struct answer refusal = {.kind = ANS_REFUSE, .ballot = {.proposer = 1}};
    struct hand *h = *state;
    struct outcome o;

    start(h, &o, "k", 0);
    own = promise_with(h, (struct record){0});
    refusal.ballot.counter = own.version.counter + 1;
    end_accepts(h, refusal);
    refusal.ballot.counter = promise_with(h, rival).version.counter + 1;
    end_accepts(h, refusal);
    (void)promise_with(h, own);
    end_accepts(h, (struct answer){.kind = ANS_ACCEPTED});
    assert_true(o.done);
    assert_int_equal(o.err, 0);
    assert_false(o.existed);
}

static int edit_once(void *n_edits, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    (void)cur, (void)cur_value, (void)next;
    return (*(unsigned *)n_edits)++ == 0 ? 0 : -EEXIST;
}

/* Waits for the next attempt, and has every node that it still waits for name this record. */
static void promise_all(struct hand *h, struct record rec)
{
    await_attempt(h);
    for (unsigned i = 0, n = h->n_calls; i < n; i++)
        if (h->calls[i] != NULL)
            hand_answer(h, i, (struct answer){.kind = ANS_PROMISE, .record = rec}, 1);
}

/*
 * A write's ACCEPT is refused, and its condition then fails on a chosen record: the one that it
 * built on, or a newer one. True if it settles that record before it reports the failure.
 */
static bool settles_after_a_refusal(struct hand *h, bool finds_newer)
{
    struct record chosen = {
        .version = {.counter = 1, .proposer = 1}, .seq = 1, .n_recent = 1, .recent = {99}};
    struct answer refusal = {.kind = ANS_REFUSE, .ballot = {.proposer = 1}};
    unsigned n_edits = 0;
    struct write_args args = {.key = span_str("k"), .edit = edit_once, .ctx = &n_edits};
    struct outcome o = {.h = h};
    bool settles;

    assert_non_null(client_write(h->client, &args, on_write, &o));
    promise_all(h, chosen);
    refusal.ballot.counter =
        hand_message(h, hand_find(h, MSG_ACCEPT, 0)).record.version.counter + 1;
    end_accepts(h, refusal);
    if (finds_newer)
        chosen.version = refusal.ballot;
    promise_all(h, chosen);
    settles = !o.done;
    if (settles)
        end_accepts(h, (struct answer){.kind = ANS_ACCEPTED});
    hand_run_out(h);
    assert_int_equal(o.err, -EEXIST);
    return settles;
}

static void an_accept_stays_in_doubt_until_a_newer_record_is_chosen(void **state)
{
    assert_true(settles_after_a_refusal(*state, false));
    assert_false(settles_after_a_refusal(*state, true));
}

/* --- conditions ------------------------------------------------------------------------------- */

static int refuse(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)ctx, (void)cur, (void)cur_value, (void)next;
    return -ECANCELED;
}

static void name_version(struct hand *h, enum message_kind asked, unsigned node, uint64_t counter)
{
    struct answer a = {.kind = asked == MSG_PREPARE ? ANS_PROMISE : ANS_STATE,
                       .record = {.version = {.counter = counter, .proposer = 1}}};

    hand_answer_value(h, hand_find(h, asked, node), a, (struct span){0});
}

/* Node 0 has version 2, node 1 lags, and node 2 has not responded yet. */
static void fail_beside_a_lagging_replica(struct hand *h, struct outcome *o)
{
    struct write_args as_http = {.key = span_str("k"), .edit = refuse, .as_keys = true};

    *o = (struct outcome){.h = h};
    assert_non_null(client_write(h->client, &as_http, on_write, o));
    name_version(h, MSG_PREPARE, 0, 2);
    name_version(h, MSG_PREPARE, 1, 1);
    name_version(h, MSG_READ, 0, 2);
    name_version(h, MSG_READ, 1, 1);
}

static void assert_settles_and_fails(struct hand *h, const struct outcome *o)
{
    for (unsigned node = 0; node < 2; node++) {
        assert_false(o->done);
        hand_say(h, hand_find(h, MSG_ACCEPT, node), ANS_ACCEPTED);
    }
    assert_int_equal(o->err, -ECANCELED);
}

static void a_failed_condition_keeps_a_version_of_a_majority(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    fail_beside_a_lagging_replica(h, &o);
    hand_run_until(h, START_US + HEALTH_SLOW_MIN_US / 2);
    name_version(h, MSG_READ, 2, 2);
    assert_int_equal(o.err, -ECANCELED);
    assert_int_equal(h->n_calls, 6); /* no ACCEPT */
}

static void a_failed_condition_settles_a_version_of_a_minority(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    fail_beside_a_lagging_replica(h, &o);
    name_version(h, MSG_READ, 2, 1);
    assert_settles_and_fails(h, &o);
}

static void a_failed_condition_does_without_a_frozen_replica(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    fail_beside_a_lagging_replica(h, &o);
    hand_run_until(h, START_US + 1000 * TIMEOUT_MS / 2);
    assert_settles_and_fails(h, &o);
}

/* --- turns ------------------------------------------------------------------------------------ */

static void writes_of_one_key_begin_when_the_one_before_is_decided(void **state)
{
    struct hand *h = *state;
    struct outcome first, second, other;

    start(h, &first, "k", 0);
    assert_int_equal(h->n_calls, 3);
    start(h, &second, "k", 0);
    assert_int_equal(h->n_calls, 3);
    start(h, &other, "another", 0);
    assert_int_equal(h->n_calls, 6);
    hand_say(h, 0, ANS_PROMISE);
    hand_say(h, 1, ANS_PROMISE);
    assert_int_equal(h->n_calls, 9);
    hand_say(h, 6, ANS_ACCEPTED);
    hand_run(h);
    assert_int_equal(h->n_calls, 9);
    hand_say(h, 7, ANS_ACCEPTED);
    assert_true(first.done && first.err == 0);
    hand_run(h);
    assert_int_equal(h->n_calls, 12);
    assert_false(second.done);
    hand_run_until(h, START_US + 2000 * TIMEOUT_MS);
    assert_true(second.done && second.err == -EHOSTDOWN && other.done);
}

static void the_next_write_does_not_wait_for_the_report_of_the_one_before(void **state)
{
    struct hand *h = *state;
    struct outcome first, second;

    start(h, &first, "k", REPORT_MS);
    start(h, &second, "k", REPORT_MS);
    hand_say(h, 0, ANS_PROMISE);
    hand_say(h, 1, ANS_PROMISE);
    hand_say(h, 3, ANS_ACCEPTED);
    hand_say(h, 4, ANS_ACCEPTED);
    hand_run(h);
    assert_false(first.done);
    assert_int_equal(h->n_calls, 9);
    hand_run_until(h, START_US + 2000 * TIMEOUT_MS);
    assert_true(first.done && first.err == 0 && second.done);
}

static void a_write_goes_ahead_when_the_one_before_takes_half_its_timeout(void **state)
{
    struct hand *h = *state;
    struct outcome first, second;

    start(h, &first, "k", 0);
    start(h, &second, "k", 0);
    hand_run_until(h, START_US + 500 * TIMEOUT_MS - 1);
    assert_int_equal(h->n_calls, 3);
    hand_run_until(h, START_US + 500 * TIMEOUT_MS);
    assert_true(h->n_calls > 3);
    hand_run_until(h, START_US + 1000 * TIMEOUT_MS);
    assert_true(first.done && second.done);
    assert_true(first.certain && second.certain);
}

/* --- the report ------------------------------------------------------------------------------- */

static void the_report_waits_for_a_replica_that_is_up(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    start(h, &o, "k", REPORT_MS);
    hand_say(h, 0, ANS_PROMISE);
    hand_say(h, 1, ANS_PROMISE);
    hand_say(h, 3, ANS_ACCEPTED);
    hand_say(h, 4, ANS_ACCEPTED);
    assert_false(o.done);
    hand_run_until(h, START_US + 1000 * REPORT_MS);
    assert_true(o.done && o.err == 0);
    assert_int_equal(o.at_us, START_US + 1000 * REPORT_MS);
}

/* That replica is asked all the same once the others take longer than usual. */
static void the_report_does_not_wait_for_a_replica_that_is_down(void **state)
{
    struct hand *h = *state;
    struct outcome o;
    unsigned down = node_down(h, 2);

    start(h, &o, "k", REPORT_MS);
    assert_int_equal(h->n_calls, 2);
    hand_say(h, 0, ANS_PROMISE);
    hand_say(h, 1, ANS_PROMISE);
    assert_int_equal(h->n_calls, 4);
    hand_run_until(h, START_US + HEALTH_HEDGE_MAX_US);
    assert_int_equal(h->n_calls, 5);
    assert_int_equal(h->calls[4]->node, down);
    hand_say(h, 2, ANS_ACCEPTED);
    hand_say(h, 3, ANS_ACCEPTED);
    assert_true(o.done && o.err == 0);
}

/* It could only answer that it does not vote. */
static void a_replica_that_recovers_is_asked_when_the_others_do_not_suffice(void **state)
{
    struct hand *h = *state;
    unsigned recovering = ring_replicas(h->cfg->ring, span_str("k"))[0];
    struct outcome o;

    health_answered(h->health, recovering, START_US, 100, false, 1000, 5);
    health_hello(h->health, recovering, 0, 0, 0, true);
    start(h, &o, "k", 0);
    assert_int_equal(h->n_calls, 2);
    hand_say(h, 0, ANS_PROMISE);
    hand_fail(h, 1, -ECONNREFUSED);
    assert_int_equal(h->n_calls, 3);
    assert_int_equal(h->calls[2]->node, recovering);
    hand_run_out(h);
    assert_true(o.done && o.certain);
}

/* --- the present value ------------------------------------------------------------------------ */

/* What the edit of an append sees of the present value. */
struct seen {
    const uint8_t *data;
    unsigned n;
};

static int edit_append(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    struct seen *seen = ctx;

    (void)cur;
    assert_true(span_eq(value_span(cur_value), span_str("old")));
    seen->data = cur_value.data;
    seen->n++;
    return value_copy(span_str("old+"), &next->value);
}

static void the_present_value_is_not_fetched_again_for_the_next_try(void **state)
{
    struct hand *h = *state;
    struct seen seen = {0};
    struct write_args args = {
        .key = span_str("k"), .edit = edit_append, .ctx = &seen, .want_value = true};
    struct answer a = {
        .kind = ANS_PROMISE,
        .record = {.version = {5, 1, 0}, .seq = 1, .n_recent = 1, .recent = {77}, .size = 3}};
    struct outcome o = {.h = h};
    struct buf sums = {0};
    const uint8_t *first;

    record_sums(&sums, span_str("old"));
    a.record.sums = buf_span(&sums);
    assert_non_null(client_write(h->client, &args, on_write, &o));
    hand_answer(h, 1, a, 0);
    a.has_value = true;
    hand_answer_value(h, 0, a, span_str("old"));
    assert_int_equal(seen.n, 1);
    first = seen.data;
    hand_refuse(h, 3, (struct ballot){6, 1, 0});
    hand_refuse(h, 4, (struct ballot){6, 1, 0});
    hand_run_until(h, START_US + 1000 * TIMEOUT_MS / 2);
    a.has_value = false;
    hand_answer(h, 6, a, 0);
    hand_answer(h, 7, a, 0);
    assert_int_equal(seen.n, 2);
    assert_ptr_equal(seen.data, first);
    assert_int_equal(hand_message(h, 9).kind, MSG_ACCEPT);
    hand_run_out(h);
    assert_true(o.done);
    buf_fini(&sums);
}

/* Starts an append to a long value, which neither of two answers brings along. */
static void start_long_append(struct hand *h, struct outcome *o)
{
    struct write_args args = {.key = span_str("k"), .edit = store_empty, .want_value = true};
    uint64_t sums[2] = {0};
    struct answer a = {.kind = ANS_PROMISE,
                       .record = {.version = {5, 1, 0},
                                  .seq = 1,
                                  .size = CHUNK_SIZE + 1,
                                  .sums = span_of(sums, sizeof sums)}};

    *o = (struct outcome){.h = h};
    assert_non_null(client_write(h->client, &args, on_write, o));
    for (unsigned i = 0; i < 3; i++)
        assert_true(h->calls[i]->bulk || hand_message(h, i).length <= CHUNK_SIZE);
    hand_answer(h, 0, a, 0);
    hand_answer(h, 1, a, 0);
    assert_int_equal(hand_message(h, 3).kind, MSG_READ);
}

/* Otherwise a few appends to long values would take all connections for small calls. */
static void a_long_present_value_comes_by_a_bulk_call(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    start_long_append(h, &o);
    assert_true(h->calls[3]->bulk);
    hand_run_out(h);
    assert_true(o.done);
}

static void a_write_that_waits_for_the_present_value_in_vain_says_for_whom(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    start_long_append(h, &o);
    hand_run_until(h, START_US + 2000 * TIMEOUT_MS);
    assert_true(o.done && o.certain && o.explained);
}

/* The third replica lags, so its silence is not unusual. It alone may have the old version. */
static void a_write_starts_again_once_a_quorum_has_replaced_the_present_value(void **state)
{
    struct hand *h = *state;
    struct answer newer = {.kind = ANS_STATE, .record = {.version = {6, 1, 0}, .seq = 2}};
    struct outcome o;
    const unsigned *replicas = ring_replicas(h->cfg->ring, span_str("k"));
    bool has_started_again;

    for (unsigned i = 0; i < 3; i++)
        health_answered(h->health, replicas[i], START_US, i < 2 ? 100 : 500 * TIMEOUT_MS, false,
                        1000, 0);
    start_long_append(h, &o);
    hand_answer(h, 3, newer, 0);
    hand_answer(h, 4, newer, 0);
    assert_int_equal(h->calls[5]->node, replicas[2]);
    hand_run_until(h, START_US + 1000 * TIMEOUT_MS / 2);
    has_started_again = h->n_calls > 6 && hand_message(h, 6).kind == MSG_PREPARE;
    hand_run_out(h);
    assert_true(has_started_again);
}

/* --- an unknown outcome ---------------------------------------------------------------------- */

/* The client learns of a new layout between the write's two rounds. */
static int edit_in_next_epoch(void *ctx, const struct record *cur, struct value cur_value,
                              struct draft *next)
{
    struct hand *h = ctx;

    if (membership_layout(h->membership)->epoch == 0)
        test_change_node(h->membership, (struct node_change){NODE_ADD, "n3", .addr = "h3:1"},
                         LAYOUT_JOINING);
    return store_empty(NULL, cur, cur_value, next);
}

static void an_attempt_stays_in_the_epoch_of_its_prepare(void **state)
{
    struct hand *h = *state;
    struct outcome o = {.h = h};
    struct write_args args = {.key = span_str("k"), .edit = edit_in_next_epoch, .ctx = h};
    unsigned n_strays = 0;

    assert_non_null(client_write(h->client, &args, on_write, &o));
    for (unsigned i = 0; i < 3; i++)
        hand_say(h, i, ANS_PROMISE);
    hand_run(h);
    assert_true(membership_layout(h->membership)->epoch > 0);
    assert_true(hand_n_open(h) > 0);
    for (unsigned i = 3; i < h->n_calls; i++)
        if (h->calls[i] != NULL && hand_message(h, i).kind == MSG_ACCEPT)
            n_strays += hand_message(h, i).epoch != 0;
    hand_run_out(h);
    assert_int_equal(n_strays, 0);
    assert_true(o.done);
}

static void a_write_succeeds_once_a_majority_has_accepted(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    start(h, &o, "k", 0);
    (void)promise_with(h, (struct record){0});
    hand_say(h, hand_find(h, MSG_ACCEPT, 0), ANS_ACCEPTED);
    hand_run(h);
    assert_false(o.done);
    hand_say(h, hand_find(h, MSG_ACCEPT, 1), ANS_ACCEPTED);
    hand_run(h);
    assert_true(o.done);
    assert_int_equal(o.err, 0);
}

/* It looks soon again whether it was stored, but many writes must not keep a processor busy. */
static void a_write_of_unknown_outcome_does_not_hammer_nodes_that_are_gone(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    start(h, &o, "k", 0);
    for (unsigned i = 0; i < 3; i++)
        hand_say(h, i, ANS_PROMISE);
    for (unsigned i = 3; h->now_us < START_US + 100000;) {
        if (i < h->n_calls)
            hand_fail(h, i++, -ECONNREFUSED);
        else
            hand_run_until(h, h->now_us + 100);
    }
    assert_false(o.done);
    assert_in_range(h->n_calls, 20, 200);
    hand_run_out(h);
    assert_true(o.done && !o.certain);
}

/* --- damaged values --------------------------------------------------------------------------- */

static const struct record damaged = {
    .version = {5, 1, 0}, .seq = 1, .n_recent = 1, .recent = {77}, .size = 3};

/* Answers the first PREPAREs of a write of "k" with damage. The next ones follow at once. */
static void find_damage(struct hand *h, uint32_t next_flags)
{
    for (unsigned i = 0; i < 3; i++)
        hand_damaged(h, i);
    assert_int_equal(h->n_calls, 6);
    for (unsigned i = 3; i < 6; i++) {
        assert_int_equal(hand_message(h, i).kind, MSG_PREPARE);
        assert_int_equal(hand_message(h, i).flags, next_flags);
    }
}

static void a_value_that_is_damaged_everywhere_can_be_replaced(void **state)
{
    struct hand *h = *state;
    struct outcome o;
    uint64_t sum = 0;
    struct answer a = {.kind = ANS_PROMISE, .record = damaged};

    a.record.sums = span_of(&sum, sizeof sum);
    start(h, &o, "k", 0);
    find_damage(h, MSG_RECORD_ONLY);
    hand_answer(h, 3, a, 0);
    hand_answer(h, 4, a, 0);
    assert_int_equal(hand_message(h, 6).record.seq, 2);
    hand_say(h, 6, ANS_ACCEPTED);
    hand_say(h, 7, ANS_ACCEPTED);
    assert_true(o.done && o.err == 0);
    hand_run_out(h);
}

static int edit_attributes(void *ctx, const struct record *cur, struct value cur_value,
                           struct draft *next)
{
    (void)ctx;
    (void)cur;
    (void)cur_value;
    next->same_value = true;
    return 0;
}

/* Starts a change of attributes, and has two replicas promise whose values are damaged. */
static void start_on_damage(struct hand *h, struct outcome *o)
{
    struct write_args args = {.key = span_str("k"), .edit = edit_attributes};
    uint64_t sum = 0;
    struct answer a = {.kind = ANS_PROMISE, .record = damaged};

    *o = (struct outcome){.h = h};
    a.record.sums = span_of(&sum, sizeof sum);
    assert_non_null(client_write(h->client, &args, on_write, o));
    find_damage(h, MSG_RECORD_ONLY);
    hand_answer(h, 3, a, 0);
    hand_answer(h, 4, a, 0);
}

/*
 * Then only replicas whose value is whole are of use: an older one may be what a majority has. The
 * value is fetched before anything is sent that could be stored, so that the outcome is certain.
 */
static void a_write_that_needs_damaged_bytes_turns_to_replicas_that_are_whole(void **state)
{
    struct hand *h = *state;
    struct outcome o;
    unsigned i = 6;

    start_on_damage(h, &o);
    for (; hand_message(h, i).kind == MSG_READ; i++) {
        hand_damaged(h, i);
        while (h->n_calls == i + 1)
            hand_run_until(h, h->now_us + 1000);
    }
    assert_int_equal(i, 9);
    assert_int_equal(hand_message(h, i).kind, MSG_PREPARE);
    assert_int_equal(hand_message(h, i).flags, 0);
    for (unsigned n = i + 3; i < n; i++)
        hand_damaged(h, i);
    assert_true(o.done && o.certain);
    assert_int_equal(o.err, -EBADMSG);
    hand_run_out(h);
}

static int edit_if_absent(void *ctx, const struct record *cur, struct value cur_value,
                          struct draft *next)
{
    (void)ctx;
    (void)cur_value;
    (void)next;
    return record_is_live(cur) ? -EEXIST : 0;
}

/* Answers the i-th call as one of three replicas: two are damaged, the last one lacks the key. */
static void answer_damaged_or_behind(struct hand *h, unsigned i)
{
    uint64_t sum = 0;
    struct message m = hand_message(h, i);
    struct answer a = {.kind = m.kind == MSG_PREPARE ? ANS_PROMISE : ANS_STATE};

    if (hand_place(h, i) < 2 && !(m.flags & MSG_RECORD_ONLY)) {
        hand_damaged(h, i);
        return;
    }
    if (hand_place(h, i) < 2) {
        a.record = damaged;
        a.record.sums = span_of(&sum, sizeof sum);
    }
    hand_answer(h, i, a, 0);
}

/*
 * At first the two promises that come soonest differ, and nobody has the bytes that it takes to
 * settle the newer record. Another time they are those of the two that agree.
 */
static void damaged_records_are_asked_for_again_while_too_few_are_whole(void **state)
{
    struct write_args args = {.key = span_str("k"), .edit = edit_if_absent};
    struct hand *h = *state;
    struct outcome o = {.h = h};
    unsigned i = 0, n_borne = 0;

    assert_non_null(client_write(h->client, &args, on_write, &o));
    while (!o.done) {
        struct message m = hand_message(h, i);
        bool last_is_slow = (m.flags & MSG_RECORD_ONLY) && n_borne++ > 0;

        if (m.kind == MSG_PREPARE && !last_is_slow)
            answer_damaged_or_behind(h, i + 2);
        answer_damaged_or_behind(h, i);
        if (m.kind == MSG_PREPARE && (last_is_slow || m.flags == 0))
            answer_damaged_or_behind(h, i + 1);
        i += m.kind == MSG_PREPARE ? 3 : 1;
        while (!o.done && h->n_calls == i)
            hand_run_until(h, h->now_us + 1000);
    }
    assert_true(o.certain);
    assert_int_equal(o.err, -EEXIST);
    assert_int_equal(n_borne, 2);
    hand_run_out(h);
}

/* --- time ------------------------------------------------------------------------------------- */

static int edit_large(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    static uint8_t bytes[2 * INLINE_VALUE_MAX];

    (void)ctx;
    (void)cur;
    (void)cur_value;
    return value_copy(span_of(memset(bytes, 1, sizeof bytes), sizeof bytes), &next->value);
}

/* Otherwise two clients that write large values to one key would spoil each other's tries. */
static void a_client_whose_large_value_was_refused_leaves_the_other_time(void **state)
{
    enum { TRIES = 8, TOOK_US = 20000 };
    struct hand *h = *state;
    uint64_t paused_us = 0;

    for (unsigned i = 0; i < TRIES; i++) { /* after more than one loss, a write queues instead */
        struct write_args args = {.key = span_of(&"abcdefgh"[i], 1), .edit = edit_large};
        unsigned prepare = h->n_calls, accept = prepare + 3;
        struct outcome o = {.h = h};
        struct op *op = client_write(h->client, &args, on_write, &o);
        uint64_t refused_us;

        for (unsigned k = 0; k < 3; k++)
            hand_say(h, prepare + k, ANS_PROMISE);
        hand_run(h);
        assert_int_equal(h->n_calls, accept + 3);
        hand_run_until(h, h->now_us + TOOK_US);
        refused_us = h->now_us;
        for (unsigned k = 0; k < 3; k++)
            hand_refuse(h, accept + k, (struct ballot){refused_us, 1, 0});
        while (h->n_calls == accept + 3 && !o.done)
            hand_run_until(h, h->now_us + 100);
        assert_false(o.done);
        paused_us += h->now_us - refused_us;
        op_cancel(op);
        hand_run(h);
        assert_true(o.done);
    }
    assert_true(paused_us > TRIES * TOOK_US);
}

/* The next try would make the others refuse the value, and send it again. */
static void a_refusal_does_not_end_a_large_value_that_others_are_still_storing(void **state)
{
    struct write_args args = {
        .key = span_str("k"), .edit = edit_large, .timeout_ms = 5 * TIMEOUT_MS};
    struct hand *h = *state;
    struct outcome o = {.h = h};

    assert_non_null(client_write(h->client, &args, on_write, &o));
    for (unsigned i = 0; i < 3; i++)
        hand_say(h, i, ANS_PROMISE);
    hand_run(h);
    hand_refuse(h, 3, (struct ballot){START_US, 9, 0});
    hand_run_until(h, START_US + HEALTH_SLOW_MIN_US);
    assert_int_equal(h->n_calls, 6);
    hand_say(h, 4, ANS_ACCEPTED);
    hand_run_until(h, START_US + 3000 * TIMEOUT_MS);
    assert_true(h->n_calls > 6); /* the third may have frozen */
    hand_run_out(h);
    assert_true(o.done);
}

static int edit_huge(void *ctx, const struct record *cur, struct value cur_value,
                     struct draft *next)
{
    static uint8_t bytes[64 << 20];

    (void)ctx;
    (void)cur;
    (void)cur_value;
    return value_copy(span_of(bytes, sizeof bytes), &next->value);
}

/* A call with so much data would not count as slow before the write's deadline. */
static void a_large_value_that_one_has_refused_is_sent_again_if_another_is_down(void **state)
{
    struct write_args args = {.key = span_str("k"), .edit = edit_huge};
    struct hand *h = *state;
    struct outcome o = {.h = h};

    writes_flat_values = true; /* blocks would travel in parts */
    assert_non_null(client_write(h->client, &args, on_write, &o));
    for (unsigned i = 0; i < 3; i++)
        hand_say(h, i, ANS_PROMISE);
    hand_run(h); /* the checksums are computed in steps */
    hand_refuse(h, 3, (struct ballot){START_US, 9, 0});
    hand_say(h, 4, ANS_ACCEPTED);
    hand_run_until(h, START_US + HEALTH_PROBE_US);
    health_failed(h->health, h->calls[5]->node, h->now_us, -ETIMEDOUT);
    while (h->n_calls == 6 && !o.done)
        hand_run_until(h, h->now_us + 1000);
    assert_int_equal(h->n_calls, 8);
    hand_say(h, 6, ANS_PROMISE);
    hand_say(h, 7, ANS_PROMISE);
    hand_run(h);
    hand_say(h, 8, ANS_ACCEPTED);
    hand_say(h, 9, ANS_ACCEPTED);
    assert_true(o.done && o.err == 0);
}

static void on_large_read(void *arg, struct read_result *res)
{
    struct outcome *o = arg;

    o->done = true;
    o->err = res->err;
}

static void start_large(struct hand *h, struct outcome *o)
{
    struct read_args args = {.key = span_str("k"), .want_value = true, .length = 64 << 20};

    *o = (struct outcome){.h = h};
    assert_non_null(client_read(h->client, &args, on_large_read, o));
}

static void a_large_value_gets_more_time_while_a_quorum_is_up(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    start_large(h, &o);
    hand_run_until(h, START_US + 900 * TIMEOUT_MS);
    for (unsigned i = 0; i < 2; i++)
        health_answered(h->health, h->calls[i]->node, h->now_us, 100, true, 1000, 5);
    hand_run_until(h, START_US + 3500 * TIMEOUT_MS);
    assert_false(o.done);
    hand_run_until(h, START_US + 8000 * TIMEOUT_MS);
    assert_true(o.done && o.err == -EHOSTDOWN);
}

static void a_large_value_gets_no_more_time_where_no_quorum_is_up(void **state)
{
    struct hand *h = *state;
    struct outcome o;

    (void)node_down(h, 1);
    (void)node_down(h, 2);
    start_large(h, &o);
    hand_run_until(h, START_US + 1300 * TIMEOUT_MS);
    assert_true(o.done && o.err == -EHOSTDOWN);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_large_value_gets_more_time_while_a_quorum_is_up, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_large_value_gets_no_more_time_where_no_quorum_is_up,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(no_ballot_is_used_twice, setup, teardown),
        cmocka_unit_test_setup_teardown(a_counter_that_no_clock_can_reach_is_not_believed, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_failed_condition_keeps_a_version_of_a_majority, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_failed_condition_settles_a_version_of_a_minority, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_failed_condition_does_without_a_frozen_replica, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(writes_of_one_key_begin_when_the_one_before_is_decided,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            the_next_write_does_not_wait_for_the_report_of_the_one_before, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_write_goes_ahead_when_the_one_before_takes_half_its_timeout, setup, teardown),
        cmocka_unit_test_setup_teardown(the_report_waits_for_a_replica_that_is_up, setup, teardown),
        cmocka_unit_test_setup_teardown(the_report_does_not_wait_for_a_replica_that_is_down, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_replica_that_recovers_is_asked_when_the_others_do_not_suffice, setup, teardown),
        cmocka_unit_test_setup_teardown(the_present_value_is_not_fetched_again_for_the_next_try,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(a_long_present_value_comes_by_a_bulk_call, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_write_that_waits_for_the_present_value_in_vain_says_for_whom, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_write_starts_again_once_a_quorum_has_replaced_the_present_value, setup, teardown),
        cmocka_unit_test_setup_teardown(an_attempt_stays_in_the_epoch_of_its_prepare, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(a_write_succeeds_once_a_majority_has_accepted, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_write_of_unknown_outcome_does_not_hammer_nodes_that_are_gone, setup, teardown),
        cmocka_unit_test_setup_teardown(a_value_that_is_damaged_everywhere_can_be_replaced, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(
            a_write_that_needs_damaged_bytes_turns_to_replicas_that_are_whole, setup, teardown),
        cmocka_unit_test_setup_teardown(damaged_records_are_asked_for_again_while_too_few_are_whole,
                                        setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_client_whose_large_value_was_refused_leaves_the_other_time, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_refusal_does_not_end_a_large_value_that_others_are_still_storing, setup, teardown),
        cmocka_unit_test_setup_teardown(
            a_large_value_that_one_has_refused_is_sent_again_if_another_is_down, setup, teardown),
        cmocka_unit_test_setup_teardown(a_refusal_by_all_replicas_leaves_the_outcome_unknown, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(the_arbiter_is_the_first_live_replica, setup, teardown),
        cmocka_unit_test_setup_teardown(a_retried_write_knows_that_it_created_the_key, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(an_accept_stays_in_doubt_until_a_newer_record_is_chosen,
                                        setup, teardown),
    };

    return cmocka_run_group_tests_name("write", tests, NULL, NULL);
}
