/*
 * test_read.c - READ, with each answer given by the test: cases that the simulated cluster does not
 * produce.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/base/limits.h"
#include "common/client/round/op.h"
#include "common/proto/status.h"
#include "tests/lib/unit/edits.h"
#include "tests/lib/unit/hand.h"

struct fixture {
    struct hand h;
    unsigned n_done;
    int err;
    struct ballot version;
    bool got_value, followed, explained;
};

static int setup_with(void **state, unsigned n_nodes)
{
    return hand_setup(state, sizeof(struct fixture), n_nodes, n_nodes, 1000);
}

static int setup(void **state)
{
    return setup_with(state, 3);
}

static int setup_single(void **state)
{
    return setup_with(state, 1);
}

static int setup_five_with_three_replicas(void **state)
{
    return hand_setup(state, sizeof(struct fixture), 5, 3, 1000);
}

static int setup_two_replicas(void **state)
{
    return hand_setup(state, sizeof(struct fixture), 3, 2, 1000);
}

static void give_up(struct fixture *f, struct op *op)
{
    if (f->n_done == 0)
        op_cancel(op);
    hand_run_out(&f->h);
}

static void on_read(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    f->n_done++;
    f->err = res->err;
    f->version = res->rec.rec.version;
    f->followed = res->followed;
    f->explained = strstr(res->why.msg, "no answer yet") != NULL;
}

static const struct record newer = {.version = {10, 7, 0}, .seq = 1, .n_recent = 1, .recent = {3}};
static const struct record older = {.version = {5, 7, 0}, .seq = 0};

static void hand_state(struct hand *h, unsigned i, const struct record *rec, uint64_t incarnation)
{
    hand_answer(h, i, (struct answer){.kind = ANS_STATE, .record = *rec}, incarnation);
}

/* Starts a READ. One replica has the newer record, another the older one, so the third is asked. */
static struct op *read_up_to_the_third(struct fixture *f)
{
    struct read_args args = {.key = span_str("k")};
    struct op *op = client_read(f->h.client, &args, on_read, f);

    assert_int_equal(f->h.n_calls, 2);
    hand_state(&f->h, 0, &newer, 5);
    hand_state(&f->h, 1, &older, 6);
    assert_int_equal(f->h.n_calls, 3);
    assert_int_equal(hand_message(&f->h, 2).kind, MSG_READ);
    assert_int_equal(f->n_done, 0);
    return op;
}

/* The third is stale as well, so the newer record is sent to both stale replicas. */
static struct op *read_up_to_mending(struct fixture *f)
{
    struct op *op = read_up_to_the_third(f);

    hand_state(&f->h, 2, &older, 7);
    assert_int_equal(f->n_done, 0);
    assert_int_equal(f->h.n_calls, 5);
    assert_int_equal(hand_message(&f->h, 3).kind, MSG_ACCEPT);
    assert_int_equal(hand_place(&f->h, 3), 1);
    return op;
}

/* Mending a stale replica costs a sync there, and the reader does not wait for it. */
static void a_read_that_meets_a_stale_replica_ends_as_soon_as_two_agree(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_up_to_the_third(f);

    hand_state(&f->h, 2, &newer, 7);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, 0);
    assert_int_equal(f->version.counter, 10);
    give_up(f, op);
    assert_int_equal(hand_message(&f->h, 3).kind, MSG_READ); /* client_mend(), only now */
}

static void a_third_replica_that_does_not_answer_in_its_usual_time_is_not_waited_for(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_up_to_the_third(f);

    hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US + 1);
    assert_int_equal(f->n_done, 0);
    assert_int_equal(hand_message(&f->h, 3).kind, MSG_ACCEPT);
    assert_int_equal(hand_place(&f->h, 3), 1);
    hand_answer(&f->h, 3, (struct answer){.kind = ANS_ACCEPTED}, 6);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->version.counter, 10);
    give_up(f, op);
}

static void a_mend_turns_to_the_third_replica_in_time_however_slow_the_stale_one_is(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_up_to_the_third(f);
    unsigned stale = ring_replicas(f->h.cfg->ring, span_str("k"))[1];

    for (int i = 0; i < 20; i++)
        health_answered(f->h.health, stale, f->h.now_us, 900000, false, 0, 6);
    hand_run_until(&f->h, f->h.now_us + 500000);
    assert_int_equal(f->h.n_calls, 5);
    assert_int_equal(hand_message(&f->h, 4).kind, MSG_ACCEPT);
    assert_int_equal(hand_place(&f->h, 4), 2);
    hand_answer(&f->h, 4, (struct answer){.kind = ANS_ACCEPTED}, 7);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, 0);
    give_up(f, op);
}

static void a_third_replica_that_is_not_fit_is_not_asked(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str("k")};
    struct op *op;

    health_failed(f->h.health, ring_replicas(f->h.cfg->ring, span_str("k"))[2], f->h.now_us,
                  -ECONNREFUSED);
    op = client_read(f->h.client, &args, on_read, f);
    hand_state(&f->h, 0, &newer, 5);
    hand_state(&f->h, 1, &older, 6);
    assert_int_equal(f->h.n_calls, 3);
    assert_int_equal(hand_message(&f->h, 2).kind, MSG_ACCEPT);
    give_up(f, op);
}

static void a_read_brings_the_newest_record_to_a_majority(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_up_to_mending(f);

    hand_answer(&f->h, 3, (struct answer){.kind = ANS_ACCEPTED}, 6);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, 0);
    assert_int_equal(f->version.counter, 10);
    give_up(f, op);
}

static void a_read_settles_the_key_if_the_stale_replicas_refuse(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_up_to_mending(f);
    struct answer refusal = {.kind = ANS_REFUSE, .ballot = {.counter = 20, .proposer = 1}};

    hand_answer(&f->h, 3, refusal, 6);
    hand_answer(&f->h, 4, refusal, 7);
    assert_int_equal(f->n_done, 0);
    assert_true(f->h.n_calls > 5);
    assert_int_equal(hand_message(&f->h, 5).kind, MSG_PREPARE);
    give_up(f, op);
}

static void a_contended_key_is_read_again_twice_before_it_is_settled(void **state)
{
    const struct record held[] = {newer, older, {.version = {4, 7, 0}}}; /* no majority agrees */
    struct answer refusal = {.kind = ANS_REFUSE, .ballot = {.counter = 20, .proposer = 1}};
    struct fixture *f = *state;
    struct op *op = read_up_to_mending(f);
    unsigned i = 3, n_rereads = 0;

    extension_set(&refusal.ext, EXT_QUEUE, QUEUE_HAS_WAITERS);
    for (;; i++) {
        unsigned place;

        while (i == f->h.n_calls && f->n_done == 0)
            hand_run_until(&f->h, f->h.now_us + 1000);
        assert_int_equal(f->n_done, 0);
        place = hand_place(&f->h, i);
        if (hand_message(&f->h, i).kind == MSG_ACCEPT) {
            hand_answer(&f->h, i, refusal, 5 + place);
        } else if (hand_message(&f->h, i).kind == MSG_READ) {
            n_rereads += place == 0;
            hand_state(&f->h, i, &held[place], 5 + place);
        } else {
            break;
        }
    }
    assert_int_equal(hand_message(&f->h, i).kind, MSG_PREPARE);
    assert_int_equal(n_rereads, 2);
    give_up(f, op);
}

/* No newer version was chosen before the READ began, and this one takes no room. */
static void on_full_disks_the_version_of_a_majority_is_read(void **state)
{
    struct answer full = {.kind = ANS_ERROR, .status = status_from_errno(-ENOSPC)};
    struct fixture *f = *state;
    struct op *op = read_up_to_mending(f);

    hand_answer(&f->h, 3, full, 6);
    hand_answer(&f->h, 4, full, 7);
    for (unsigned i = 5; i < 8; i++) {
        unsigned place = hand_place(&f->h, i);

        assert_int_equal(hand_message(&f->h, i).kind, MSG_READ);
        hand_state(&f->h, i, place == 0 ? &newer : &older, 5 + place);
    }
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, 0);
    assert_int_equal(ballot_cmp(f->version, older.version), 0);
    give_up(f, op);
}

/* Each replica holds another version. Only that of small_seq fits without the reserve. */
static void read_from_full_disks(struct fixture *f, uint64_t small_seq, enum last_resort resort)
{
    static const struct record held[] = {
        {.version = {30, 7, 0}, .seq = 3, .n_recent = 3, .recent = {3, 2, 1}},
        {.version = {20, 7, 0}, .seq = 2, .n_recent = 2, .recent = {2, 1}},
        {.version = {10, 7, 0}, .seq = 1, .n_recent = 1, .recent = {1}},
    };
    struct answer full = {.kind = ANS_ERROR, .status = status_from_errno(-ENOSPC)};
    struct read_args args = {.key = span_str("k"), .resort = resort};
    struct op *op;

    op = client_read(f->h.client, &args, on_read, f);
    for (unsigned i = 0; f->n_done == 0; i++) {
        struct message m;

        while (f->n_done == 0 && f->h.n_calls == i)
            hand_run_until(&f->h, f->h.now_us + 1000);
        if (f->n_done > 0 || f->h.calls[i] == NULL)
            continue;
        m = hand_message(&f->h, i);
        if (m.kind != MSG_ACCEPT)
            hand_answer(&f->h, i,
                        (struct answer){.kind = m.kind == MSG_READ ? ANS_STATE : ANS_PROMISE,
                                        .record = held[hand_place(&f->h, i)]},
                        5);
        else if (m.record.seq == small_seq || (m.flags & MSG_FOR_ACCESS))
            hand_answer(&f->h, i, (struct answer){.kind = ANS_ACCEPTED}, 5);
        else
            hand_answer(&f->h, i, full, 5);
    }
    give_up(f, op);
}

static void on_full_disks_a_majority_without_the_highest_record_settles_the_key(void **state)
{
    struct fixture *f = *state;

    read_from_full_disks(f, 2, RESORT_TO_NOTHING);
    assert_int_equal(f->err, 0);
}

static void on_full_disks_the_reserve_is_the_last_resort(void **state)
{
    struct fixture *f = *state;

    read_from_full_disks(f, 0, RESORT_TO_RESERVE);
    assert_int_equal(f->err, 0);
}

static void on_full_disks_without_a_reserve_a_lookup_takes_the_highest_record(void **state)
{
    struct fixture *f = *state;
    struct answer full = {.kind = ANS_ERROR, .status = status_from_errno(-ENOSPC)};
    struct read_args args = {.key = span_str("k"), .resort = RESORT_TO_NEWEST};
    struct answer held = {.record = {.flags = RECORD_TREE, .size = 1U << 20, .generation = 1}};
    struct op *op;

    op = client_read(f->h.client, &args, on_read, f);
    for (unsigned i = 0; f->n_done == 0; i++) {
        enum message_kind kind;

        while (f->n_done == 0 && f->h.n_calls == i)
            hand_run_until(&f->h, f->h.now_us + 1000);
        if (f->n_done > 0 || f->h.calls[i] == NULL)
            continue;
        kind = hand_message(&f->h, i).kind;
        held.kind = kind == MSG_READ ? ANS_STATE : ANS_PROMISE;
        held.record.version = (struct ballot){30 - 10 * hand_place(&f->h, i), 7, 0};
        hand_answer(&f->h, i, kind == MSG_READ || kind == MSG_PREPARE ? held : full, 5);
    }
    give_up(f, op);
    assert_int_equal(f->err, 0);
    assert_int_equal(f->version.counter, 30);
    assert_false(f->followed);
}

static void a_read_that_may_not_use_the_reserve_fails_on_full_disks(void **state)
{
    struct fixture *f = *state;

    read_from_full_disks(f, 0, RESORT_TO_NOTHING);
    assert_int_equal(f->err, -ENOSPC);
}

/*
 * A node lost its disk after it had answered and before the other one accepted the record. Its new
 * incarnation may have copied its data from replicas that did not have the record yet.
 */
static void a_replica_that_lost_its_disk_meanwhile_does_not_count(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_up_to_mending(f);
    struct buf known = {0};

    answer_add_known(&known, ring_replicas(f->h.cfg->ring, span_str("k"))[0], 50);
    hand_answer(&f->h, 3,
                (struct answer){.kind = ANS_ACCEPTED, .n_known = 1, .known = buf_span(&known)}, 6);
    assert_int_equal(f->n_done, 0);
    buf_fini(&known);
    give_up(f, op);
    assert_int_equal(f->err, -EINTR);
}

/* They may come from a proxy, a server out of memory, or another program at that address. */
static void bytes_that_are_no_answer_are_not_taken_for_damaged_data(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str("k")};
    struct op *op = client_read(f->h.client, &args, on_read, f);

    hand_answer_bytes(&f->h, 0, span_str("{\"status\":503,\"detail\":\"out of memory\"}"));
    assert_int_equal(f->n_done, 0); /* the READ tries again until its timeout */
    give_up(f, op);
    assert_int_equal(f->err, -EINTR);
}

/* Asks for the record of "k", until all three replicas have said that the key is damaged. */
static struct op *read_damaged(struct fixture *f)
{
    struct read_args args = {.key = span_str("k")};
    struct op *op = client_read(f->h.client, &args, on_read, f);

    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(f->h.n_calls, i == 0 ? 2 : 3);
        hand_damaged(&f->h, i);
    }
    assert_int_equal(f->n_done, 0);
    assert_int_equal(f->h.n_calls, 5); /* at once, for the records whatever their values are like */
    for (unsigned i = 3; i < 5; i++)
        assert_int_equal(hand_message(&f->h, i).flags, MSG_RECORD_ONLY);
    return op;
}

/* The transport fails like this if it cannot write a response to its temporary file. */
static void an_error_of_the_clients_own_disk_is_no_damage(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str("k"), .pin = newer.version};
    struct op *op = client_read(f->h.client, &args, on_read, f);

    for (unsigned i = 0; i < 3; i++)
        hand_fail(&f->h, i, -EIO);
    assert_int_equal(f->n_done, 0);
    hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US);
    hand_state(&f->h, 3, &newer, 5);
    assert_true(f->n_done == 1 && f->err == 0);
    give_up(f, op);
}

/* The error is not that of a missing quorum: retrying is useless, and only a person can help. */
static void a_key_that_is_damaged_on_every_replica_is_reported_at_once(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_damaged(f);

    for (unsigned i = 3; i < 6; i++)
        hand_damaged(&f->h, i);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, -EBADMSG);
    give_up(f, op);
}

/* Otherwise a file whose contents are lost could not even be removed. */
static void a_record_is_read_although_its_value_is_damaged_everywhere(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_damaged(f);

    hand_state(&f->h, 3, &newer, 5);
    hand_state(&f->h, 4, &newer, 5);
    assert_true(f->n_done == 1 && f->err == 0);
    assert_int_equal(ballot_cmp(f->version, newer.version), 0);
    give_up(f, op);
}

/*
 * The newer version may never have been chosen, and perhaps nobody has the bytes that the others
 * would need. Once these are mended, they are a majority without it.
 */
static void a_newer_record_whose_value_is_damaged_does_not_bar_an_older_one(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_damaged(f);

    hand_state(&f->h, 3, &newer, 5);
    for (unsigned i = 4; f->n_done == 0; i++) {
        while (f->h.n_calls == i)
            hand_run_until(&f->h, f->h.now_us + 1000);
        assert_int_equal(hand_message(&f->h, i).kind, MSG_READ);
        hand_state(&f->h, i, &older, 5);
    }
    assert_int_equal(f->err, 0);
    assert_int_equal(ballot_cmp(f->version, older.version), 0);
    give_up(f, op);
}

/*
 * As when one replica stored the record again, to heal another, but had damaged its value as well.
 * Nobody can bring that version to a majority. But nobody was told of it either.
 */
static void an_older_record_that_a_majority_has_is_read_if_the_newest_is_damaged(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_damaged(f);

    hand_state(&f->h, 3, &newer, 5);
    hand_state(&f->h, 4, &older, 5);
    hand_state(&f->h, 5, &older, 5);
    assert_true(f->n_done == 1 && f->err == 0);
    assert_int_equal(ballot_cmp(f->version, older.version), 0);
    give_up(f, op);
}

/*
 * Two of three replicas are damaged, the third is behind. One of the two is slow at first, so that
 * nobody knows which version a majority has. It answers in time when asked again.
 */
static void damaged_records_are_asked_for_again_while_too_few_are_whole(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_damaged(f);

    hand_state(&f->h, 3, &newer, 5);
    hand_state(&f->h, 4, &older, 5);
    assert_int_equal(hand_place(&f->h, 5), 2);
    for (unsigned i = 6; f->n_done == 0; i++) {
        while (f->n_done == 0 && f->h.n_calls == i)
            hand_run_until(&f->h, f->h.now_us + 1000);
        if (f->n_done > 0)
            break;
        if (hand_place(&f->h, i) == 1)
            hand_state(&f->h, i, &older, 5);
        else if (hand_message(&f->h, i).flags & MSG_RECORD_ONLY)
            hand_state(&f->h, i, &newer, 5);
        else
            hand_damaged(&f->h, i);
    }
    assert_int_equal(f->err, 0);
    assert_int_equal(ballot_cmp(f->version, newer.version), 0);
    give_up(f, op);
}

/* --- damaged values --------------------------------------------------------------------------- */

static void on_value(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    on_read(arg, res);
    f->got_value = span_eq(value_span(res->value), span_str("value"));
}

static struct record valued(struct buf *sums)
{
    struct record rec = newer;

    record_sums(sums, span_str("value"));
    rec.size = 5;
    rec.sums = buf_span(sums);
    return rec;
}

static struct op *read_value(struct fixture *f)
{
    struct read_args args = {.key = span_str("k"), .want_value = true, .length = READ_ALL};
    struct op *op = client_read(f->h.client, &args, on_value, f);

    assert_non_null(op);
    assert_int_equal(f->h.n_calls, 2);
    assert_true(hand_message(&f->h, 0).flags & MSG_WANT_VALUE);
    assert_int_equal(hand_message(&f->h, 1).flags, 0);
    return op;
}

static void a_value_that_its_first_holder_finds_damaged_comes_from_the_next(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0};
    struct record rec = valued(&sums);
    struct op *op = read_value(f);

    hand_damaged(&f->h, 0);
    assert_int_equal(f->h.n_calls, 3);
    assert_true(hand_message(&f->h, 2).flags & MSG_WANT_VALUE);
    hand_answer(&f->h, 1, (struct answer){.kind = ANS_STATE, .record = rec}, 5);
    hand_answer_value(&f->h, 2, (struct answer){.kind = ANS_STATE, .record = rec},
                      span_str("value"));
    assert_true(f->n_done == 1 && f->err == 0 && f->got_value);
    buf_fini(&sums);
    give_up(f, op);
}

/*
 * Two of three replicas have damaged bytes, but intact records. All three still agree on a version.
 * The value comes from the only one that has it whole, which was not asked for it at first.
 */
static void a_value_that_two_of_three_find_damaged_comes_from_the_third(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0};
    struct record rec = valued(&sums);
    struct answer a = {.kind = ANS_STATE, .record = rec};
    struct op *op = read_value(f);

    hand_damaged(&f->h, 0);
    hand_answer(&f->h, 1, a, 5);
    hand_damaged(&f->h, 2);
    assert_int_equal(f->n_done, 0);
    assert_int_equal(f->h.n_calls, 5); /* at once, for the records alone */
    for (unsigned i = 3; i < 5; i++) {
        assert_int_equal(hand_message(&f->h, i).flags, MSG_RECORD_ONLY);
        hand_answer(&f->h, i, a, 5);
    }
    assert_int_equal(f->h.n_calls, 6);
    assert_true(ballot_cmp(hand_message(&f->h, 5).pin, rec.version) == 0);
    assert_int_equal(hand_place(&f->h, 5), 0);
    hand_damaged(&f->h, 5);
    assert_int_equal(hand_place(&f->h, 6), 1);
    hand_answer_value(&f->h, 6, a, span_str("value"));
    assert_true(f->n_done == 1 && f->err == 0 && f->got_value);
    buf_fini(&sums);
    give_up(f, op);
}

/* The replica that was asked for the value is the stale one. */
static void a_value_comes_from_the_third_where_its_first_holder_is_behind(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0}, old_sums = {0};
    struct record rec = valued(&sums), old = older;
    struct op *op = read_value(f);

    record_sums(&old_sums, span_str("old"));
    old.size = 3;
    old.sums = buf_span(&old_sums);
    hand_answer_value(&f->h, 0, (struct answer){.kind = ANS_STATE, .record = old}, span_str("old"));
    hand_answer(&f->h, 1, (struct answer){.kind = ANS_STATE, .record = rec}, 5);
    assert_int_equal(f->h.n_calls, 3);
    assert_true(hand_message(&f->h, 2).flags & MSG_WANT_VALUE);
    hand_answer_value(&f->h, 2, (struct answer){.kind = ANS_STATE, .record = rec},
                      span_str("value"));
    assert_true(f->n_done == 1 && f->err == 0 && f->got_value);
    buf_fini(&sums);
    buf_fini(&old_sums);
    give_up(f, op);
}

static void a_pinned_value_comes_from_the_only_replica_that_has_it_undamaged(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0};
    struct record rec = valued(&sums);
    struct read_args args = {
        .key = span_str("k"), .want_value = true, .length = READ_ALL, .pin = rec.version};
    struct op *op = client_read(f->h.client, &args, on_value, f);

    hand_damaged(&f->h, 0);
    hand_damaged(&f->h, 1);
    assert_int_equal(f->n_done, 0);
    hand_answer_value(&f->h, 2, (struct answer){.kind = ANS_STATE, .record = rec},
                      span_str("value"));
    assert_true(f->n_done == 1 && f->err == 0 && f->got_value);
    buf_fini(&sums);
    give_up(f, op);
}

/*
 * The two damaged copies are just being healed from the third, by a settling that gives the record
 * a new version. The value is not lost: who reads on finds it there.
 */
static void a_value_that_is_being_healed_is_not_damaged_everywhere(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {
        .key = span_str("k"), .want_value = true, .length = CHUNK_SIZE, .pin = older.version};
    struct op *op = client_read(f->h.client, &args, on_read, f);

    hand_damaged(&f->h, 0);
    hand_damaged(&f->h, 1);
    hand_state(&f->h, 2, &newer, 5);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, -ESTALE);
    give_up(f, op);
}

/* Changing attributes, or settling, gives a value a new version. A reader can go on with it. */
static void a_pinned_value_is_recognised_under_another_version(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0}, other_sums = {0};
    struct record rec = valued(&sums), touched = rec, other = rec;
    struct read_args args = {.key = span_str("k"),
                             .want_value = true,
                             .length = CHUNK_SIZE,
                             .pin = rec.version,
                             .pin_value = record_value_id(&rec)};
    struct op *op = client_read(f->h.client, &args, on_value, f);

    record_sums(&other_sums, span_str("VALUE"));
    other.sums = buf_span(&other_sums);
    other.version.counter++;
    touched.version.counter += 2;
    hand_answer_value(&f->h, 0, (struct answer){.kind = ANS_STATE, .record = other},
                      span_str("VALUE"));
    assert_int_equal(f->n_done, 0);
    assert_true(hand_message(&f->h, 1).flags & MSG_WANT_VALUE);
    hand_answer_value(&f->h, 1, (struct answer){.kind = ANS_STATE, .record = touched},
                      span_str("value"));
    assert_true(f->n_done == 1 && f->err == 0 && f->got_value);
    buf_fini(&sums);
    buf_fini(&other_sums);
    give_up(f, op);
}

/* --- long values ------------------------------------------------------------------------------ */

static void on_long_value(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    on_read(arg, res);
    f->got_value = res->value.len == res->rec.rec.size;
}

/* The timer that would ask a second replica for the first bytes must not restart the whole read. */
static void a_pinned_read_of_a_long_value_fetches_all_of_it_once(void **state)
{
    struct fixture *f = *state;
    size_t size = MEMORY_BLOB_MAX + CHUNK_SIZE;
    uint8_t *bytes = calloc(1, size);
    struct buf sums = {0};
    struct record rec = newer;
    struct read_args args = {
        .key = span_str("k"), .want_value = true, .length = READ_ALL, .pin = rec.version};
    struct op *op = client_read(f->h.client, &args, on_long_value, f);

    assert_non_null(bytes);
    record_sums(&sums, span_of(bytes, size));
    rec.size = size;
    rec.sums = buf_span(&sums);
    assert_int_equal(hand_message(&f->h, 0).length, MEMORY_BLOB_MAX);
    hand_answer_value(&f->h, 0, (struct answer){.kind = ANS_STATE, .record = rec},
                      span_of(bytes, MEMORY_BLOB_MAX));
    assert_int_equal(f->h.n_calls, 2);
    assert_int_equal(hand_message(&f->h, 1).length, size);
    hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US + 1);
    assert_int_equal(f->h.n_calls, 3); /* again for all of it */
    assert_int_equal(hand_message(&f->h, 2).length, size);
    hand_answer_value(&f->h, 1, (struct answer){.kind = ANS_STATE, .record = rec},
                      span_of(bytes, size));
    assert_true(f->n_done == 1 && f->err == 0 && f->got_value);
    free(bytes);
    buf_fini(&sums);
    give_up(f, op);
    assert_int_equal(f->n_done, 1);
}

static void a_read_that_waits_for_its_value_in_vain_says_for_whom(void **state)
{
    struct fixture *f = *state;
    uint64_t sum = 0;
    struct record rec = newer;
    struct read_args args = {.key = span_str("k"), .want_value = true, .length = READ_ALL};

    rec.size = 3;
    rec.sums = span_of(&sum, sizeof sum);
    assert_non_null(client_read(f->h.client, &args, on_read, f));
    hand_state(&f->h, 0, &rec, 0);
    hand_state(&f->h, 1, &rec, 0);
    assert_int_equal(f->n_done, 0);
    hand_run_until(&f->h, f->h.now_us + 2000000);
    assert_true(f->n_done == 1 && f->err == -EHOSTDOWN && f->explained);
}

static void a_long_value_whose_size_is_known_travels_once(void **state)
{
    struct fixture *f = *state;
    size_t size = MEMORY_BLOB_MAX + CHUNK_SIZE;
    uint8_t *bytes = calloc(1, size);
    struct buf sums = {0};
    struct record rec = newer;
    struct read_args args = {
        .key = span_str("k"), .want_value = true, .length = size, .pin = rec.version};

    assert_non_null(client_read(f->h.client, &args, on_long_value, f));
    assert_non_null(bytes);
    record_sums(&sums, span_of(bytes, size));
    rec.size = size;
    rec.sums = buf_span(&sums);
    assert_int_equal(hand_message(&f->h, 0).length, size);
    hand_answer_value(&f->h, 0, (struct answer){.kind = ANS_STATE, .record = rec},
                      span_of(bytes, size));
    assert_true(f->n_done == 1 && f->err == 0 && f->got_value);
    assert_int_equal(f->h.n_calls, 1);
    free(bytes);
    buf_fini(&sums);
}

/* Starts a READ of a large value that only the first of three replicas has stored so far. */
static struct op *read_up_to_what_is_being_stored(struct fixture *f, struct record *rec)
{
    struct read_args args = {.key = span_str("k")};
    struct op *op = client_read(f->h.client, &args, on_read, f);

    hand_state(&f->h, 0, rec, 5);
    hand_state(&f->h, 1, &older, 5);
    hand_state(&f->h, 2, &older, 5);
    assert_int_equal(f->n_done, 0);
    return op;
}

static struct record being_stored(struct buf *sums)
{
    struct record rec = newer;

    rec.size = MEMORY_BLOB_MAX + CHUNK_SIZE;
    for (unsigned i = 0; i < MEMORY_BLOB_MAX / CHUNK_SIZE + 1; i++)
        buf_u64(sums, i);
    rec.sums = buf_span(sums);
    return rec;
}

/* To fetch it and send it to the others as well would take longer, and would delay the writer. */
static void a_large_value_that_is_being_stored_is_left_to_its_writer(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0};
    struct record rec = being_stored(&sums);
    struct op *op = read_up_to_what_is_being_stored(f, &rec);

    hand_run_until(&f->h, f->h.now_us + 1000);
    assert_int_equal(f->h.n_calls, 5); /* the READ begins anew */
    assert_int_equal(hand_message(&f->h, 3).flags | hand_message(&f->h, 4).flags, 0);
    hand_state(&f->h, 3, &rec, 5);
    hand_state(&f->h, 4, &rec, 5);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, 0);
    assert_int_equal(f->version.counter, 10);
    give_up(f, op);
    buf_fini(&sums);
}

static void a_large_value_is_fetched_in_the_end_as_its_writer_may_have_died(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0};
    struct record rec = being_stored(&sums);
    struct op *op = read_up_to_what_is_being_stored(f, &rec);
    unsigned first = 3;

    for (unsigned n = 0; f->h.n_calls == first || hand_message(&f->h, first).flags == 0; n++) {
        assert_true(n < 1000 && f->n_done == 0);
        hand_run_until(&f->h, f->h.now_us + 1000);
        if (f->h.n_calls < first + 2)
            continue;
        hand_state(&f->h, first, &rec, 5);
        hand_state(&f->h, first + 1, &older, 5);
        hand_state(&f->h, first + 2, &older, 5);
        first += 3;
    }
    assert_true(hand_message(&f->h, first).flags & MSG_WANT_VALUE);
    assert_int_equal(hand_message(&f->h, first).length, rec.size);
    give_up(f, op);
    buf_fini(&sums);
}

/* Otherwise all replicas would send each MiB, on a network that takes 8 ms for one. */
static void a_replica_whose_value_is_still_arriving_is_not_slow(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {
        .key = span_str("k"), .want_value = true, .length = CHUNK_SIZE, .pin = newer.version};
    struct op *op = client_read(f->h.client, &args, on_read, f);
    struct blob *come = blob_new(CHUNK_SIZE);

    assert_non_null(come);
    for (unsigned i = 1; i <= 10; i++) {
        hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US / 2);
        f->h.calls[0]->arrived(f->h.calls[0], come, i * 1000);
    }
    assert_int_equal(f->h.n_calls, 1);
    hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US + 1); /* then nothing more comes */
    assert_int_equal(f->h.n_calls, 2);
    assert_true(hand_message(&f->h, 1).flags & MSG_WANT_VALUE);
    blob_unref(come);
    give_up(f, op);
}

/*
 * After some time without a majority, operations that need one fail early. A pinned READ needs only
 * one replica.
 */
static void a_pinned_read_waits_for_the_one_replica_that_is_there(void **state)
{
    struct fixture *f = *state;
    const unsigned *replicas = ring_replicas(f->h.cfg->ring, span_str("k"));
    struct read_args args = {.key = span_str("k"), .pin = newer.version};
    struct op *op;

    for (unsigned i = 1; i < 3; i++)
        health_failed(f->h.health, replicas[i], f->h.now_us, -ECONNREFUSED);
    hand_run_until(&f->h, f->h.now_us + 10000000);
    op = client_read(f->h.client, &args, on_read, f);
    for (unsigned i = 1; i < 3; i++) { /* the first is slow, so the others are asked */
        hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US);
        hand_fail(&f->h, i, -ECONNREFUSED);
    }
    hand_run_until(&f->h, f->h.now_us + HEALTH_SLOW_MIN_US);
    assert_int_equal(f->n_done, 0);
    hand_state(&f->h, 0, &newer, 5);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, 0);

    /* But if that replica lacks the version, the READ does not wait for the others. */
    op = client_read(f->h.client, &args, on_read, f);
    hand_state(&f->h, 3, &older, 5);
    for (unsigned i = 4; i < 6; i++)
        hand_fail(&f->h, i, -ECONNREFUSED);
    hand_run_until(&f->h, f->h.now_us + HEALTH_SLOW_MIN_US);
    assert_int_equal(f->n_done, 2);
    assert_int_equal(f->err, -EHOSTDOWN);
    (void)op;
}

/* It has not received the request yet, and may be the one that has the version. */
static void a_pinned_read_waits_for_a_replica_whose_call_has_no_connection_yet(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str("k"), .pin = newer.version};

    assert_non_null(client_read(f->h.client, &args, on_read, f));
    hand_state(&f->h, 0, &older, 5);
    hand_state(&f->h, 1, &older, 5);
    f->h.calls[2]->begun_us = UINT64_MAX;
    hand_run_until(&f->h, HAND_START_US + 2 * HEALTH_SLOW_MIN_US);
    assert_int_equal(f->n_done, 0);
    hand_state(&f->h, 2, &newer, 5);
    assert_true(f->n_done == 1 && f->err == 0);
}

/* --- which nodes it asks ---------------------------------------------------------------------- */

/*
 * To find out what is below a key takes more nodes than a majority of its replicas. Asking one that
 * is known to be down would delay every lookup until the next node is tried.
 */
static void a_node_that_is_down_is_not_asked_what_is_below_if_others_suffice(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str("k"), .peek = true};

    for (unsigned down = 0; down < 5; down++) {
        unsigned first = f->h.n_calls;
        struct op *op;

        health_failed(f->h.health, down, f->h.now_us, -EHOSTUNREACH);
        op = client_read(f->h.client, &args, on_read, f);
        assert_true(f->h.n_calls > first + 2);
        for (unsigned i = first; i < f->h.n_calls; i++) {
            assert_int_not_equal(f->h.calls[i]->node, down);
            hand_state(&f->h, i, &newer, 5);
        }
        assert_int_equal(f->n_done, down + 1);
        assert_int_equal(f->err, 0);
        health_answered(f->h.health, down, f->h.now_us, 100, false, 1, 5);
        (void)op;
    }
}

static void on_child(void *arg, struct read_result *res)
{
    struct fixture *f = arg;

    f->n_done++;
    assert_int_equal(res->err, 0);
    assert_true(res->has_child);
    assert_int_equal(res->child.key.len, 4);
}

/* Answers call i as its node does that holds its share of the key "NAME/" and of some below it. */
static void answer_with_first_below(struct fixture *f, unsigned i, const char *name)
{
    struct answer a = {.kind = ANS_STATE};
    char key[16];

    for (unsigned k = 0; k <= 26 && !a.has_peek; k++) {
        snprintf(key, sizeof key, k == 0 ? "%s/" : "%s/%c.txt", name, 'a' + (int)k - 1);
        a.has_peek = ring_is_replica(f->h.cfg->ring, span_str(key), f->h.calls[i]->node);
    }
    entry_of_record(&a.peek, span_str(key), &newer);
    hand_answer(&f->h, i, a, 5);
}

/* The marker of a directory has its mode and owner. With more nodes than replicas, a majority of
 * the replicas of another key below may know nothing of the marker. */
static void the_child_that_a_read_returns_is_the_first_in_order(void **state)
{
    struct fixture *f = *state;
    char name[8];

    hand_convert(&f->h);
    for (unsigned n = 0; n < 30; n++) {
        struct read_args args = {.peek = true};
        unsigned first = f->h.n_calls;

        snprintf(name, sizeof name, "k%02u", n);
        args.key = span_str(name);
        assert_non_null(client_read(f->h.client, &args, on_child, f));
        for (unsigned i = first; i < f->h.n_calls && f->n_done == n; i++)
            answer_with_first_below(f, i, name);
        assert_int_equal(f->n_done, n + 1);
    }
}

/* What is below a key takes all nodes here, but only two of them are its replicas. */
static void a_node_of_another_ring_that_is_needed_below_ends_the_read_at_once(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str("k"), .peek = true};
    struct answer strange = {.kind = ANS_ERROR, .status = status_from_errno(-EBADE)};
    struct op *op;

    hand_convert(&f->h);
    op = client_read(f->h.client, &args, on_read, f);
    assert_int_equal(f->h.n_calls, 3);
    hand_state(&f->h, 0, &newer, 5);
    hand_state(&f->h, 1, &newer, 5);
    hand_answer(&f->h, 2, strange, 5);
    assert_int_equal(f->n_done, 1);
    assert_int_equal(f->err, -EBADE);
    give_up(f, op);
}

static void a_replica_that_recovers_is_asked_last(void **state)
{
    struct fixture *f = *state;
    unsigned first = ring_replicas(f->h.cfg->ring, span_str("k"))[0];
    struct read_args args = {.key = span_str("k")};
    struct op *op;

    health_answered(f->h.health, first, HAND_START_US, 100, false, 1000, 5);
    health_hello(f->h.health, first, 0, 0, 0, true);
    op = client_read(f->h.client, &args, on_read, f);
    assert_int_equal(f->h.n_calls, 2);
    assert_int_equal(hand_place(&f->h, 0), 1);
    assert_int_equal(hand_place(&f->h, 1), 2);
    hand_fail(&f->h, 0, -ECONNREFUSED);
    assert_int_equal(hand_place(&f->h, 2), 0);
    give_up(f, op);
}

/* --- what may be kept (feed.h) ---------------------------------------------------------------- */

static void follow(struct fixture *f, unsigned i, uint64_t since_us)
{
    health_follow(f->h.health, f->h.calls[i]->node, since_us);
}

/*
 * Two of three replicas answer, and agree. The feed has followed them since first_us and second_us
 * (0: it does not). Returns whether the result may be kept.
 */
static bool read_followed(struct fixture *f, uint64_t first_us, uint64_t second_us)
{
    struct read_args args = {.key = span_str("k")};

    assert_non_null(client_read(f->h.client, &args, on_read, f));
    follow(f, 0, first_us);
    follow(f, 1, second_us);
    hand_state(&f->h, 0, &newer, 5);
    hand_state(&f->h, 1, &newer, 6);
    assert_int_equal(f->n_done, 1);
    return f->followed;
}

static void a_read_may_be_kept_where_all_who_answered_were_followed_before(void **state)
{
    struct fixture *f = *state;

    assert_true(read_followed(f, HAND_START_US, HAND_START_US - 1));
}

static void a_read_is_not_kept_where_one_who_answered_is_not_followed(void **state)
{
    struct fixture *f = *state;

    assert_false(read_followed(f, HAND_START_US, 0));
}

static void a_read_is_not_kept_where_one_was_followed_only_after_it_was_asked(void **state)
{
    struct fixture *f = *state;

    assert_false(read_followed(f, HAND_START_US + 1, HAND_START_US));
}

/* The third was asked because one of the others is stale. It is needed for the majority. */
static void a_read_that_needed_a_third_needs_it_followed_as_well(void **state)
{
    struct fixture *f = *state;
    struct op *op = read_up_to_the_third(f);

    (void)op;
    for (unsigned i = 0; i < 3; i++)
        health_follow(f->h.health, i, HAND_START_US);
    health_follow(f->h.health, f->h.calls[2]->node, 0);
    hand_state(&f->h, 2, &newer, 7);
    assert_int_equal(f->n_done, 1);
    assert_false(f->followed);
}

/* --- who sends the value ---------------------------------------------------------------------- */

static unsigned replica_at(const struct fixture *f, unsigned place)
{
    return ring_replicas(f->h.cfg->ring, span_str("k"))[place];
}

/* Lets the time of two hedges pass, in which the answer of a call keeps arriving. */
static void keep_arriving(struct fixture *f, unsigned i)
{
    struct blob *come = blob_new(CHUNK_SIZE);

    assert_non_null(come);
    for (unsigned k = 1; k <= 5; k++) {
        f->h.calls[i]->arrived(f->h.calls[i], come, k * 1000);
        hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US / 2);
    }
    blob_unref(come);
}

/* The second replica is late, so the third has answered in its place. */
static struct op *read_up_to_arriving_value(struct fixture *f, const struct record *rec)
{
    struct op *op = read_value(f);

    keep_arriving(f, 0);
    assert_int_equal(f->h.n_calls, 3);
    assert_int_equal(hand_message(&f->h, 2).flags, 0);
    hand_state(&f->h, 2, rec, 0);
    hand_state(&f->h, 1, rec, 0);
    keep_arriving(f, 0);
    assert_int_equal(f->h.n_calls, 3);
    return op;
}

static void a_late_record_does_not_make_the_value_travel_twice(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0};
    struct record rec = valued(&sums);
    struct op *op = read_up_to_arriving_value(f, &rec);

    hand_answer_value(&f->h, 0, (struct answer){.kind = ANS_STATE, .record = rec},
                      span_str("value"));
    assert_true(f->n_done == 1 && f->err == 0 && f->got_value);
    give_up(f, op);
    buf_fini(&sums);
}

static void a_value_that_stops_arriving_is_asked_for_again(void **state)
{
    struct fixture *f = *state;
    struct buf sums = {0};
    struct record rec = valued(&sums);
    struct op *op = read_up_to_arriving_value(f, &rec);

    hand_run_until(&f->h, f->h.now_us + 2 * HEALTH_HEDGE_MAX_US);
    assert_true(f->h.n_calls > 3 && (hand_message(&f->h, 3).flags & MSG_WANT_VALUE));
    give_up(f, op);
    buf_fini(&sums);
}

static void a_pinned_read_asks_no_third_replica_while_the_second_sends(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {
        .key = span_str("k"), .want_value = true, .length = CHUNK_SIZE, .pin = newer.version};
    struct op *op = client_read(f->h.client, &args, on_read, f);

    hand_run_until(&f->h, f->h.now_us + HEALTH_HEDGE_MAX_US + 1);
    assert_int_equal(f->h.n_calls, 2);
    keep_arriving(f, 1);
    assert_int_equal(f->h.n_calls, 2);
    give_up(f, op);
}

static void reads_share_the_window_and_never_wait_for_it(void **state)
{
    struct fixture *f = *state;
    struct read_args args = {.key = span_str("k"), .want_value = true, .length = CHUNK_SIZE};
    struct op *second, *third;

    health_note_remote(f->h.health, replica_at(f, 0), true);
    assert_non_null(client_read(f->h.client, &args, on_read, f));
    second = client_read(f->h.client, &args, on_read, f);
    assert_int_equal(hand_message(&f->h, 0).value_len_max, SCHEDULER_WINDOW_MIN);
    assert_int_equal(hand_message(&f->h, 2).value_len_max, INLINE_VALUE_MAX);
    hand_state(&f->h, 0, &newer, 0);
    third = client_read(f->h.client, &args, on_read, f);
    assert_int_equal(hand_message(&f->h, 4).value_len_max, SCHEDULER_WINDOW_MIN);
    hand_state(&f->h, 1, &newer, 0);
    op_end_now(second);
    op_end_now(third);
}

/* --- near and far replicas -------------------------------------------------------------------- */

static void answer_probes(struct fixture *f, unsigned n, const uint64_t latency_us[3])
{
    for (unsigned i = 0; i < n; i++) {
        hand_run_until(&f->h, f->h.now_us + HEALTH_PROBE_US);
        for (unsigned place = 0; place < 3; place++)
            health_answered(f->h.health, replica_at(f, place), f->h.now_us, latency_us[place],
                            false, 0, 0);
    }
}

static void make_remote(struct fixture *f)
{
    for (unsigned place = 0; place < 3; place++)
        health_note_remote(f->h.health, replica_at(f, place), true);
}

/* Returns the places in the ring of the replicas that a read asks, as digits from 1. */
static unsigned places_asked(struct fixture *f, enum read_from from)
{
    struct read_args args = {.key = span_str("k"), .from = from};
    unsigned first = f->h.n_calls, digits = 0;

    op_end_now(client_read(f->h.client, &args, on_read, f));
    for (unsigned i = first; i < f->h.n_calls; i++) {
        digits = 10 * digits + 1 + hand_place(&f->h, i);
        hand_fail(&f->h, i, -ECANCELED);
    }
    return digits;
}

static void a_far_replica_is_asked_last_until_a_probe_finds_it_near(void **state)
{
    struct fixture *f = *state;

    make_remote(f);
    answer_probes(f, 1, (uint64_t[]){30000, 900, 200});
    assert_int_equal(places_asked(f, READ_MAJORITY), 12); /* it may have been the handshake */
    answer_probes(f, 2, (uint64_t[]){30000, 900, 200});
    assert_int_equal(places_asked(f, READ_MAJORITY), 23);
    assert_int_equal(places_asked(f, READ_ONE), 2);
    answer_probes(f, 1, (uint64_t[]){1500, 900, 200});
    assert_int_equal(places_asked(f, READ_MAJORITY), 12);
    answer_probes(f, 6, (uint64_t[]){80000, 30000, 200});
    assert_int_equal(places_asked(f, READ_MAJORITY), 32);
    answer_probes(f, 6, (uint64_t[]){40000, 35000, 30000});
    assert_int_equal(places_asked(f, READ_MAJORITY), 12);
}

static void load_does_not_reorder_replicas(void **state)
{
    struct fixture *f = *state;

    answer_probes(f, 10, (uint64_t[]){15000, 100, 100}); /* all on this machine */
    assert_int_equal(places_asked(f, READ_MAJORITY), 12);
    answer_probes(f, 1, (uint64_t[]){100, 100, 100});
    make_remote(f);
    for (unsigned i = 0; i < 30; i++) {
        answer_probes(f, 1, (uint64_t[]){i % 3 == 2 ? 300 : 200000, 100, 100});
        assert_int_equal(places_asked(f, READ_MAJORITY), 12);
    }
}

static void on_written(void *arg, struct write_result *res)
{
    (void)arg, (void)res;
}

/* A spare ACCEPT may be held back, so the write would wait for that or for the far replica. */
static void the_accept_to_a_far_replica_is_the_spare_one(void **state)
{
    struct fixture *f = *state;
    struct write_args args = {.key = span_str("k"), .edit = store_empty};
    struct op *op;

    make_remote(f);
    answer_probes(f, 3, (uint64_t[]){30000, 200, 200});
    op = write_begin(f->h.client, &args, on_written, f);
    for (unsigned place = 1; place < 3; place++)
        hand_say(&f->h, hand_find(&f->h, MSG_PREPARE, replica_at(f, place)), ANS_PROMISE);
    for (unsigned place = 0; place < 3; place++)
        assert_int_equal(f->h.calls[hand_find(&f->h, MSG_ACCEPT, replica_at(f, place))]->spare,
                         place == 0);
    op_end_now(op);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            a_mend_turns_to_the_third_replica_in_time_however_slow_the_stale_one_is, setup,
            hand_teardown),
        cmocka_unit_test_setup_teardown(a_read_brings_the_newest_record_to_a_majority, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_contended_key_is_read_again_twice_before_it_is_settled,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(a_read_settles_the_key_if_the_stale_replicas_refuse, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(on_full_disks_the_version_of_a_majority_is_read, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(
            on_full_disks_a_majority_without_the_highest_record_settles_the_key, setup,
            hand_teardown),
        cmocka_unit_test_setup_teardown(on_full_disks_the_reserve_is_the_last_resort, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(
            on_full_disks_without_a_reserve_a_lookup_takes_the_highest_record, setup,
            hand_teardown),
        cmocka_unit_test_setup_teardown(a_read_that_may_not_use_the_reserve_fails_on_full_disks,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(a_read_that_meets_a_stale_replica_ends_as_soon_as_two_agree,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_third_replica_that_does_not_answer_in_its_usual_time_is_not_waited_for, setup,
            hand_teardown),
        cmocka_unit_test_setup_teardown(a_third_replica_that_is_not_fit_is_not_asked, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_replica_that_lost_its_disk_meanwhile_does_not_count,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(bytes_that_are_no_answer_are_not_taken_for_damaged_data,
                                        setup_single, hand_teardown),
        cmocka_unit_test_setup_teardown(a_record_is_read_although_its_value_is_damaged_everywhere,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_newer_record_whose_value_is_damaged_does_not_bar_an_older_one, setup, hand_teardown),
        cmocka_unit_test_setup_teardown(damaged_records_are_asked_for_again_while_too_few_are_whole,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            an_older_record_that_a_majority_has_is_read_if_the_newest_is_damaged, setup,
            hand_teardown),
        cmocka_unit_test_setup_teardown(an_error_of_the_clients_own_disk_is_no_damage, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_key_that_is_damaged_on_every_replica_is_reported_at_once,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_value_that_its_first_holder_finds_damaged_comes_from_the_next, setup, hand_teardown),
        cmocka_unit_test_setup_teardown(a_value_that_two_of_three_find_damaged_comes_from_the_third,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_value_comes_from_the_third_where_its_first_holder_is_behind, setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_pinned_value_comes_from_the_only_replica_that_has_it_undamaged, setup, hand_teardown),
        cmocka_unit_test_setup_teardown(a_value_that_is_being_healed_is_not_damaged_everywhere,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(a_pinned_value_is_recognised_under_another_version, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_pinned_read_waits_for_the_one_replica_that_is_there,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_pinned_read_waits_for_a_replica_whose_call_has_no_connection_yet, setup,
            hand_teardown),
        cmocka_unit_test_setup_teardown(a_read_that_waits_for_its_value_in_vain_says_for_whom,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(a_pinned_read_of_a_long_value_fetches_all_of_it_once, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_long_value_whose_size_is_known_travels_once, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_large_value_that_is_being_stored_is_left_to_its_writer,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_large_value_is_fetched_in_the_end_as_its_writer_may_have_died, setup, hand_teardown),
        cmocka_unit_test_setup_teardown(a_replica_whose_value_is_still_arriving_is_not_slow, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_replica_that_recovers_is_asked_last, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(the_child_that_a_read_returns_is_the_first_in_order,
                                        setup_five_with_three_replicas, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_node_of_another_ring_that_is_needed_below_ends_the_read_at_once, setup_two_replicas,
            hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_node_that_is_down_is_not_asked_what_is_below_if_others_suffice,
            setup_five_with_three_replicas, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_read_may_be_kept_where_all_who_answered_were_followed_before, setup, hand_teardown),
        cmocka_unit_test_setup_teardown(a_read_is_not_kept_where_one_who_answered_is_not_followed,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(
            a_read_is_not_kept_where_one_was_followed_only_after_it_was_asked, setup,
            hand_teardown),
        cmocka_unit_test_setup_teardown(a_read_that_needed_a_third_needs_it_followed_as_well, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_late_record_does_not_make_the_value_travel_twice, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_value_that_stops_arriving_is_asked_for_again, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_pinned_read_asks_no_third_replica_while_the_second_sends,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(reads_share_the_window_and_never_wait_for_it, setup,
                                        hand_teardown),
        cmocka_unit_test_setup_teardown(a_far_replica_is_asked_last_until_a_probe_finds_it_near,
                                        setup, hand_teardown),
        cmocka_unit_test_setup_teardown(load_does_not_reorder_replicas, setup, hand_teardown),
        cmocka_unit_test_setup_teardown(the_accept_to_a_far_replica_is_the_spare_one, setup,
                                        hand_teardown),
    };

    return cmocka_run_group_tests_name("read", tests, NULL, NULL);
}
