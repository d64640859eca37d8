/* test_one_round.c - the rules of one-round writes, with two processes and real replicas. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/client/register/reservations.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/sim/sim.h"
#include "tests/lib/unit/edits.h"

#define SETTLE_US 1000U
#define ANY_SIZE UINT64_MAX

struct fixture {
    struct sim *sim;
    struct client *client; /* of the sim */
    struct client *us, *rival;
    struct outcome last;
};

static struct client *process_new(struct fixture *f, uint64_t number, const char *self_id)
{
    struct client_opts opts = *client_options(f->client);
    struct client *c;

    opts.seed = number;
    opts.proposer = number * (BALLOT_STEP_MAX + 1);
    opts.timeout_ms = 10000;
    opts.outcomes = NULL;
    opts.reservations = reservations_new(CONTENDED_US);
    opts.thrifty = true;
    opts.self_id = self_id;
    assert_int_equal(client_new(&opts, &c), 0);
    return c;
}

static void process_free(struct fixture *f, struct client *c)
{
    struct reservations *table = client_options(c)->reservations;

    client_stop_background(c);
    sim_run(f->sim, 20000000);
    client_free(c);
    reservations_free(table);
}

static int setup(void **state)
{
    struct fixture *f = test_calloc(1, sizeof(*f));

    f->sim = sim_new_steady(3);
    f->client = f->sim->clients[0]->client;
    f->us = process_new(f, 1, NULL);
    f->rival = process_new(f, 2, NULL);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    outcome_fini(&f->last);
    process_free(f, f->us);
    process_free(f, f->rival);
    sim_free(f->sim);
    test_free(f);
    return 0;
}

/* --- operations on the key "k" ---------------------------------------------------------------- */

static int await(struct fixture *f, const struct op *op)
{
    (void)outcome_await(&f->last, f->sim, op);
    sim_run(f->sim, 0);
    return f->last.err;
}

static const struct record *written(const struct fixture *f)
{
    return &f->last.write.rec.rec;
}

/* Appends a byte, if the value has the size in *ctx. */
static int append_edit(void *ctx, const struct record *cur, struct value cur_value,
                       struct draft *next)
{
    static const uint8_t zeros[1024];
    const uint64_t *size = ctx;

    if (*size != ANY_SIZE && *size != cur->size)
        return -ECANCELED;
    return value_copy(span_of(zeros, cur_value.len + 1), &next->value);
}

static int write_key(struct fixture *f, struct client *c, uint64_t if_size, bool reserve)
{
    struct write_args args = {.key = span_str("k"),
                              .edit = append_edit,
                              .ctx = &if_size,
                              .want_value = true,
                              .reserve = reserve};

    sim_reset_counts(f->sim);
    return await(f, client_write(c, &args, note_written, &f->last));
}

static unsigned n_calls(const struct fixture *f, enum message_kind kind)
{
    return f->sim->nodes[0].n_calls[kind] + f->sim->nodes[1].n_calls[kind] +
           f->sim->nodes[2].n_calls[kind];
}

/* Returns how many PREPAREs it took. */
static unsigned append(struct fixture *f, struct client *c)
{
    assert_int_equal(write_key(f, c, ANY_SIZE, true), 0);
    return n_calls(f, MSG_PREPARE);
}

static void read_key(struct fixture *f, struct client *c, bool prepare)
{
    struct read_args args = {.key = span_str("k"),
                             .want_value = true,
                             .length = READ_ALL,
                             .peek = true,
                             .prepare = prepare};

    assert_int_equal(await(f, client_read(c, &args, note_read, &f->last)), 0);
}

static unsigned replica_at(const struct fixture *f, unsigned place)
{
    return ring_replicas(f->sim->ring, span_str("k"))[place];
}

static void promise(struct fixture *f, unsigned place, uint64_t counter)
{
    struct message m = {.kind = MSG_PREPARE, .key = span_str("k"), .ballot = {counter, 1, 0}};
    struct ask_args args = {.node = replica_at(f, place), .m = &m};

    assert_int_equal(await(f, client_ask(f->client, &args, note_asked, &f->last)), 0);
}

/* --- what is saved ---------------------------------------------------------------------------- */

static void a_second_write_changes_only_the_step(void **state)
{
    struct fixture *f = *state;
    struct ballot expected;

    assert_int_equal(append(f, f->us), 2);
    expected = written(f)->version;
    expected.proposer++;
    assert_int_equal(append(f, f->us), 0);
    assert_int_equal(n_calls(f, MSG_ACCEPT), 3);
    assert_int_equal(n_calls(f, MSG_READ), 0);
    assert_int_equal(ballot_cmp(written(f)->version, expected), 0);
}

static void without_a_hint_the_third_write_takes_one_round(void **state)
{
    struct fixture *f = *state;

    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(write_key(f, f->us, i, false), 0);
        assert_int_equal(n_calls(f, MSG_PREPARE), i < 2 ? 2 : 0);
    }
}

static void a_read_prepares_an_absent_key_and_a_present_one(void **state)
{
    struct fixture *f = *state;

    read_key(f, f->rival, true);
    assert_int_equal(append(f, f->rival), 0);
    read_key(f, f->us, true);
    assert_int_equal(append(f, f->us), 0);
    assert_int_equal(written(f)->size, 2);
}

static void a_rename_after_a_write_prepares_only_its_target(void **state)
{
    struct fixture *f = *state;
    struct rename_args args = {.from = span_str("k"), .to = span_str("to"), .edit = any_target};

    append(f, f->us);
    sim_reset_counts(f->sim);
    assert_int_equal(await(f, client_rename(f->us, &args, note_written, &f->last)), 0);
    sim_run(f->sim, SETTLE_US);
    assert_int_equal(n_calls(f, MSG_PREPARE), 2);
    assert_int_equal(n_calls(f, MSG_ACCEPT), 9);
    read_key(f, f->rival, false);
    assert_false(record_is_live(&f->last.read.rec.rec));
}

static void a_node_asks_itself_first(void **state)
{
    struct fixture *f = *state;
    unsigned self = replica_at(f, 2);
    struct client *c = process_new(f, 3, f->sim->first->nodes[self].id);

    assert_int_equal(append(f, c), 2);
    assert_int_equal(f->sim->nodes[self].n_calls[MSG_PREPARE], 1);
    client_stop_background(c);
    read_key(f, c, false);
    assert_int_equal(n_calls(f, MSG_READ), 2);
    assert_int_equal(f->sim->nodes[self].n_calls[MSG_READ], 1);
    process_free(f, c);
}

/* --- the rules -------------------------------------------------------------------------------- */

static void the_step_never_wraps(void **state)
{
    struct fixture *f = *state;
    unsigned n_prepares = 0;

    for (unsigned i = 0; i < BALLOT_STEP_MAX + 10; i++) {
        n_prepares += append(f, f->us);
        assert_int_equal(ballot_owner(written(f)->version), client_options(f->us)->proposer);
    }
    assert_int_equal(n_prepares, 4);
}

static void only_the_owner_steps(void **state)
{
    struct fixture *f = *state;

    append(f, f->rival);
    read_key(f, f->us, false);
    assert_int_equal(append(f, f->us), 2);
}

/* Leaves a one-round write of ours on the first replica, and cancels it. */
static void write_to_a_minority(struct fixture *f)
{
    uint64_t any = ANY_SIZE;
    struct write_args args = {
        .key = span_str("k"), .edit = append_edit, .ctx = &any, .want_value = true};
    struct op *op = client_write(f->us, &args, note_written, &f->last);

    for (unsigned place = 1; place < 3; place++)
        f->sim->nodes[replica_at(f, place)].delay_us = 5000000;
    sim_run(f->sim, SETTLE_US);
    op_cancel(op);
    assert_int_equal(await(f, op), -EINTR);
    for (unsigned place = 1; place < 3; place++)
        f->sim->nodes[replica_at(f, place)].delay_us = 100;
}

static void a_step_is_tried_once(void **state)
{
    struct fixture *f = *state;

    append(f, f->us);
    write_to_a_minority(f);
    assert_false(f->last.write.certain);
    assert_int_equal(append(f, f->us), 2);
    assert_int_equal(written(f)->size, 3);
}

static void a_condition_that_fails_on_the_kept_record_proves_nothing(void **state)
{
    struct fixture *f = *state;

    append(f, f->us);
    append(f, f->rival);
    assert_int_equal(write_key(f, f->us, 2, true), 0);
    assert_int_equal(written(f)->size, 3);
}

static void a_condition_that_holds_only_on_the_kept_record_fails(void **state)
{
    struct fixture *f = *state;

    append(f, f->us);
    append(f, f->rival);
    assert_int_equal(write_key(f, f->us, 1, true), -ECANCELED);
    assert_true(f->last.write.certain);
    assert_int_equal(written(f)->size, 2);
}

static void a_refused_write_that_a_minority_stored_applies_once(void **state)
{
    struct fixture *f = *state;

    append(f, f->us);
    promise(f, 1, f->sim->now_us);
    promise(f, 2, f->sim->now_us);
    assert_true(append(f, f->us) > 0);
    assert_int_equal(written(f)->size, 2);
}

static void a_busy_rival_does_not_hide_the_outcome(void **state)
{
    struct fixture *f = *state;

    read_key(f, f->us, true);
    for (unsigned i = 0; i < 3 * RECENT_MAX; i++)
        append(f, f->rival);
    append(f, f->us);
    assert_int_equal(n_calls(f, MSG_ACCEPT), 6);
    assert_int_equal(written(f)->size, 3 * RECENT_MAX + 1);
}

/* The write expects an empty value, and its process knows that writers queue for the key. */
static void lose_beside_a_queue(struct fixture *f, bool expects_version)
{
    uint64_t if_size = 0;
    struct write_args args = {.key = span_str("k"),
                              .edit = append_edit,
                              .ctx = &if_size,
                              .expects_version = expects_version};

    reservations_note_queue(client_options(f->us)->reservations, args.key, true, f->sim->now_us);
    sim_reset_counts(f->sim);
    assert_int_equal(await(f, client_write(f->us, &args, note_written, &f->last)), -ECANCELED);
}

static void a_write_whose_version_is_gone_takes_no_turn(void **state)
{
    struct fixture *f = *state;

    append(f, f->rival);
    for (unsigned node = 0; node < 3; node++) { /* the response says that it supports turns */
        struct message hello = {.kind = MSG_HELLO, .node = MESSAGE_NODE_NONE};
        struct ask_args args = {.node = node, .m = &hello};

        assert_int_equal(await(f, client_ask(f->us, &args, note_asked, &f->last)), 0);
    }
    lose_beside_a_queue(f, true);
    assert_int_equal(n_calls(f, MSG_TURN), 0);
    assert_int_equal(n_calls(f, MSG_PREPARE), 0);
    lose_beside_a_queue(f, false);
    assert_true(n_calls(f, MSG_TURN) > 0);
}

static void a_contended_key_takes_two_rounds_for_a_while(void **state)
{
    struct fixture *f = *state;

    append(f, f->us);
    append(f, f->rival);
    append(f, f->us);
    assert_int_equal(append(f, f->us), 2);
    sim_run(f->sim, CONTENDED_US);
    append(f, f->us);
    assert_int_equal(append(f, f->us), 0);
}

static void a_read_that_a_minority_promised_reserves_nothing(void **state)
{
    struct fixture *f = *state;

    promise(f, 1, f->sim->now_us + SETTLE_US);
    read_key(f, f->us, true);
    assert_true(append(f, f->us) > 0);
}

static void a_reservation_expires_counting_from_its_prepare(void **state)
{
    struct fixture *f = *state;

    append(f, f->us);
    sim_run(f->sim, RESERVATION_US / 2);
    assert_int_equal(append(f, f->us), 0);
    sim_run(f->sim, RESERVATION_US / 2);
    assert_int_equal(append(f, f->us), 2);
}

struct accept_watch {
    struct sim_tap tap;
    uint32_t budget_ms; /* of the last ACCEPT */
};

static enum sim_fate note_budget(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                 const struct message *m, bool is_answer)
{
    (void)from, (void)node, (void)is_answer;
    if (m->kind == MSG_ACCEPT)
        container_of(tap, struct accept_watch, tap)->budget_ms = m->budget_ms;
    return SIM_DELIVER;
}

static void the_deadline_of_an_accept_counts_from_the_promise(void **state)
{
    const uint32_t idle_ms = RESERVATION_US / 2000;
    struct accept_watch watch = {.tap.route = note_budget};
    struct fixture *f = *state;
    unsigned n_prepares;

    append(f, f->us);
    sim_run(f->sim, idle_ms * UINT64_C(1000));
    f->sim->tap = &watch.tap;
    n_prepares = append(f, f->us);
    f->sim->tap = NULL;
    assert_int_equal(n_prepares, 0);
    assert_in_range(watch.budget_ms, 1, client_options(f->us)->timeout_ms - idle_ms);
}

static void a_version_tells_the_second_of_its_write(void **state)
{
    struct fixture *f = *state;

    sim_run(f->sim, 1000000 - SETTLE_US);
    append(f, f->us);
    sim_run(f->sim, SETTLE_US);
    append(f, f->us);
    assert_int_equal(written(f)->version.counter / 1000000, f->sim->now_us / 1000000);
}

static void without_a_quorum_nothing_is_stored(void **state)
{
    struct fixture *f = *state;

    append(f, f->us);
    for (unsigned node = 0; node < 2; node++) {
        f->sim->nodes[node].refuses = true;
        health_failed(f->sim->clients[0]->health, node, f->sim->now_us, -ECONNREFUSED);
    }
    assert_int_equal(write_key(f, f->us, ANY_SIZE, true), -EHOSTDOWN);
    assert_true(f->last.write.certain);
}

/* Reserves n keys, and returns how many of the last ones are kept. */
static unsigned count_kept(unsigned n, size_t value_len)
{
    static uint8_t bytes[INLINE_VALUE_MAX];
    struct reservations *t = reservations_new(CONTENDED_US);
    struct reservation r = {.ballot.counter = 1, .value = {.data = bytes, .len = value_len}};
    unsigned n_kept = 0;

    for (unsigned i = 0; i < n; i++)
        reservations_put(t, span_of(&i, sizeof(i)), &r, 0);
    for (unsigned i = n; i-- > 0;) {
        (void)reservations_take(t, span_of(&i, sizeof(i)), 0, &r);
        n_kept += !ballot_is_none(r.ballot);
        reservation_fini(&r);
    }
    reservations_free(t);
    return n_kept;
}

static void the_table_is_bounded(void **state)
{
    (void)state;
    assert_int_equal(count_kept(2 * RESERVATIONS_MAX, 0), RESERVATIONS_MAX);
    assert_in_range(count_kept(300, INLINE_VALUE_MAX), 100, RESERVED_BYTES_MAX / INLINE_VALUE_MAX);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_second_write_changes_only_the_step),
        TEST(without_a_hint_the_third_write_takes_one_round),
        TEST(a_read_prepares_an_absent_key_and_a_present_one),
        TEST(a_rename_after_a_write_prepares_only_its_target),
        TEST(a_node_asks_itself_first),
        TEST(the_step_never_wraps),
        TEST(only_the_owner_steps),
        TEST(a_step_is_tried_once),
        TEST(a_condition_that_fails_on_the_kept_record_proves_nothing),
        TEST(a_condition_that_holds_only_on_the_kept_record_fails),
        TEST(a_refused_write_that_a_minority_stored_applies_once),
        TEST(a_busy_rival_does_not_hide_the_outcome),
        TEST(a_write_whose_version_is_gone_takes_no_turn),
        TEST(a_contended_key_takes_two_rounds_for_a_while),
        TEST(a_read_that_a_minority_promised_reserves_nothing),
        TEST(a_reservation_expires_counting_from_its_prepare),
        TEST(the_deadline_of_an_accept_counts_from_the_promise),
        TEST(a_version_tells_the_second_of_its_write),
        TEST(without_a_quorum_nothing_is_stored),
        cmocka_unit_test(the_table_is_bounded),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
