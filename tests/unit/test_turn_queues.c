/* test_turn_queues.c - the order of turns, their expiry, and the limits of the queues. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tests/lib/unit/replica_rig.h"

#define LENGTH_US 300000U
#define WAIT_US 1000000U

struct writer {
    struct turn_ask ask;
    bool is_held;
};

static struct turn_queues *queues_of(struct rig *f)
{
    return replica_turns(f->r);
}

static void on_ready(void *arg)
{
    struct writer *w = arg;

    assert_true(w->is_held);
    w->is_held = false;
}

/* A writer's address is its id. */
static void send_as(struct rig *f, struct writer *w, enum turn_action action, uint64_t account)
{
    assert_false(w->is_held);
    w->ask = (struct turn_ask){
        .key = span_str("k"),
        .request = {action, (uintptr_t)w, LENGTH_US / 1000, WAIT_US / 1000},
        .used = action == TURN_COMPLETE ? rig_ballot(77) : BALLOT_NONE,
        .account = account,
        .ready = on_ready,
        .arg = w,
    };
    w->is_held = turn_queues_submit(queues_of(f), &w->ask);
}

static void send_turn(struct rig *f, struct writer *w, enum turn_action action)
{
    send_as(f, w, action, TURN_ACCOUNT_UNLIMITED);
}

static bool was_told(const struct writer *w, enum turn_status status)
{
    return !w->is_held && w->ask.response.status == status;
}

static void let_pass(struct rig *f, uint64_t us)
{
    f->now_us += us;
    (void)turn_queues_expire(queues_of(f));
}

static void turns_go_in_order_of_arrival_with_urgent_ones_first(void **state)
{
    static const unsigned order[] = {0, 3, 4, 1, 2};
    struct writer w[5] = {0};
    struct rig *f = *state;

    for (unsigned i = 0; i < 5; i++)
        send_turn(f, &w[i], i < 3 ? TURN_TAKE : TURN_TAKE_URGENT);
    for (unsigned i = 0; i < 5; i++) {
        assert_true(was_told(&w[order[i]], TURN_GRANTED));
        assert_int_equal(w[order[i]].ask.response.n_urgent, i == 1);
        assert_int_equal(w[order[i]].ask.highest.counter, i > 0 ? rig_ballot(77).counter : 0);
        for (unsigned later = i + 1; later < 5; later++)
            assert_true(w[order[later]].is_held);
        send_turn(f, &w[order[i]], TURN_COMPLETE);
    }
    assert_int_equal(turn_queues_counts(queues_of(f)).n_places, 0);
}

static void a_turn_expires_and_only_a_completed_write_is_progress(void **state)
{
    struct writer w[4] = {0};
    struct rig *f = *state;

    for (unsigned i = 0; i < 4; i++)
        send_turn(f, &w[i], TURN_TAKE);
    send_turn(f, &w[0], TURN_COMPLETE);
    assert_int_equal(w[1].ask.response.idle_ms, 0);
    let_pass(f, LENGTH_US - 1);
    assert_true(w[2].is_held);
    let_pass(f, 1);
    assert_true(was_told(&w[2], TURN_GRANTED));
    send_turn(f, &w[2], TURN_GIVE_BACK);
    assert_true(was_told(&w[3], TURN_GRANTED));
    assert_int_equal(w[3].ask.response.idle_ms, LENGTH_US / 1000);
    assert_int_equal(turn_queues_counts(queues_of(f)).n_expired, 1);
}

static void an_extended_turn_is_reported_and_lasts_until_it_stalls(void **state)
{
    struct writer slow = {0}, other = {0};
    struct rig *f = *state;

    send_turn(f, &slow, TURN_TAKE);
    assert_int_equal(turn_queues_report(queues_of(f), span_str("k")), NO_QUEUE);
    send_turn(f, &slow, TURN_EXTEND);
    assert_int_equal(turn_queues_report(queues_of(f), span_str("k")), QUEUE_HAS_SLOW_HOLDER);
    send_turn(f, &other, TURN_TAKE);
    for (unsigned i = 0; i < WAIT_US / (LENGTH_US / 3); i++) {
        send_turn(f, &slow, TURN_EXTEND);
        let_pass(f, LENGTH_US / 3);
    }
    assert_true(was_told(&other, TURN_WAITING));
    assert_int_equal(other.ask.response.idle_ms, LENGTH_US / 3000);
    send_turn(f, &other, TURN_TAKE);
    let_pass(f, LENGTH_US);
    assert_true(was_told(&other, TURN_GRANTED));
    send_turn(f, &slow, TURN_EXTEND);
    assert_true(was_told(&slow, TURN_WAITING));
}

static void a_writer_between_two_requests_keeps_its_place(void **state)
{
    struct writer w[4] = {0};
    struct rig *f = *state;

    for (unsigned i = 0; i < 4; i++)
        send_turn(f, &w[i], TURN_TAKE);
    let_pass(f, WAIT_US);
    assert_true(was_told(&w[1], TURN_GRANTED));
    assert_true(was_told(&w[2], TURN_WAITING));
    send_turn(f, &w[3], TURN_TAKE);
    send_turn(f, &w[2], TURN_TAKE);
    send_turn(f, &w[1], TURN_COMPLETE);
    assert_true(was_told(&w[2], TURN_GRANTED));
    send_turn(f, &w[2], TURN_COMPLETE);
    assert_true(was_told(&w[3], TURN_GRANTED));
}

static void an_absent_writer_is_passed_over_and_dropped(void **state)
{
    struct writer w[4] = {0};
    struct rig *f = *state;

    for (unsigned i = 0; i < 4; i++)
        send_turn(f, &w[i], TURN_TAKE);
    let_pass(f, WAIT_US);
    assert_true(was_told(&w[1], TURN_GRANTED));
    send_turn(f, &w[3], TURN_TAKE);
    send_turn(f, &w[1], TURN_COMPLETE);
    assert_true(was_told(&w[3], TURN_GRANTED));
    send_turn(f, &w[3], TURN_COMPLETE);
    assert_int_equal(turn_queues_counts(queues_of(f)).n_places, 1);
    let_pass(f, turn_queues_expire(queues_of(f)) - f->now_us);
    assert_int_equal(turn_queues_counts(queues_of(f)).n_places, 0);
    assert_true(turn_queues_expire(queues_of(f)) == UINT64_MAX);
}

static void places_are_limited_for_each_account_and_in_all(void **state)
{
    static struct writer w[TURN_PLACES_MAX + 1];
    struct writer extra = {0};
    struct rig *f = *state;

    for (unsigned i = 0; i < TURN_PLACES_PER_ACCOUNT; i++)
        send_as(f, &w[i], TURN_TAKE, 1);
    send_as(f, &extra, TURN_TAKE, 1);
    assert_true(was_told(&extra, TURN_NOT_QUEUED));
    for (unsigned i = TURN_PLACES_PER_ACCOUNT; i <= TURN_PLACES_MAX; i++)
        send_as(f, &w[i], TURN_TAKE, 2 + i % 2);
    assert_true(w[TURN_PLACES_MAX - 1].is_held);
    assert_true(was_told(&w[TURN_PLACES_MAX], TURN_NOT_QUEUED));
    turn_queues_stop(queues_of(f));
    for (unsigned i = 1; i < TURN_PLACES_MAX; i++)
        assert_true(was_told(&w[i], TURN_NOT_QUEUED));
}

static void a_queue_is_reported_but_refuses_no_prepare(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_TURN, "k"), read = rig_message(f, MSG_READ, "k");
    struct got g = {0};

    for (m.turn.id = 1; m.turn.id <= 2; m.turn.id++) {
        m.turn.length_ms = TURN_LENGTH_MS_MAX;
        rig_send(f, &m, (struct span){0}, &g);
        assert_int_equal(g.a.kind, ANS_TURN);
        assert_int_equal(g.a.turn.status, m.turn.id == 1 ? TURN_GRANTED : TURN_WAITING);
    }
    read.flags = MSG_PROMISE;
    read.ballot = rig_ballot(30);
    rig_send(f, &read, (struct span){0}, &g);
    assert_false(g.a.promised);
    assert_int_equal(rig_prepare(f, "k", 10, &g), ANS_PROMISE);
    assert_true(extension_is_set(&g.a.ext, EXT_QUEUE));
    assert_int_equal(rig_prepare(f, "other", 10, &g), ANS_PROMISE);
    assert_false(extension_is_set(&g.a.ext, EXT_QUEUE));
    got_fini(&g);
}

static void a_turn_needs_the_right_to_write_the_key(void **state)
{
    struct message inside = {.kind = MSG_TURN, .key = span_str("a/k")};
    struct message outside = {.kind = MSG_TURN, .key = span_str("b/k")};
    struct scope reader, writer;

    (void)state;
    assert_int_equal(scope_init(&reader, ROLE_READ_ONLY, span_str("a/")), 0);
    assert_int_equal(scope_init(&writer, ROLE_READ_WRITE, span_str("a/")), 0);
    assert_true(scope_allows_message(&writer, &inside));
    assert_false(scope_allows_message(&writer, &outside));
    assert_false(scope_allows_message(&reader, &inside));
}

#define RIG_TEST(test) cmocka_unit_test_setup_teardown(test, rig_setup, rig_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        RIG_TEST(turns_go_in_order_of_arrival_with_urgent_ones_first),
        RIG_TEST(a_turn_expires_and_only_a_completed_write_is_progress),
        RIG_TEST(an_extended_turn_is_reported_and_lasts_until_it_stalls),
        RIG_TEST(a_writer_between_two_requests_keeps_its_place),
        RIG_TEST(an_absent_writer_is_passed_over_and_dropped),
        RIG_TEST(places_are_limited_for_each_account_and_in_all),
        RIG_TEST(a_queue_is_reported_but_refuses_no_prepare),
        cmocka_unit_test(a_turn_needs_the_right_to_write_the_key),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
