/* test_batching.c - a batcher and a replica, with the network between them stepped by hand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/proto/batch_frame.h"
#include "common/transport/batcher.h"
#include "node/replica/batch.h"
#include "node/replica/tables/load.h"
#include "tests/lib/unit/hand.h"
#include "tests/lib/unit/replica_rig.h"

#define SENT_MAX 80U
#define PENDING 1

struct sent {
    struct call call;
    struct buf bytes;
    char key[16];
    int err; /* PENDING until done() */
    struct blob *response;
    struct answer answer;
};

static struct {
    struct hand net;
    struct rig *rig;
    struct transport *batcher;
    struct sent sent[SENT_MAX];
    unsigned n_sent;
    uint64_t timeout_us;
    bool spare;
    bool same_value; /* an ACCEPT keeps that of the counter before */
    struct store_ops ops;
    unsigned n_groups, n_grouped;
    struct got got;
} f;

/* Fails the key "full". */
static void counted_put_many(struct store *s, struct store_put *const *puts, unsigned n)
{
    f.n_groups++;
    f.n_grouped += n;
    for (unsigned i = 0; i < n; i++) {
        if (span_eq(puts[i]->key, span_str("full")))
            puts[i]->err = -ENOSPC;
        else
            store_put_many(s, &puts[i], 1);
    }
}

static int setup(void **state)
{
    memset(&f, 0, sizeof(f));
    rig_setup(state);
    f.rig = *state;
    f.ops = *f.rig->store->ops;
    f.ops.put_many = counted_put_many;
    f.rig->store->ops = &f.ops;
    f.timeout_us = 1000000;
    hand_init(&f.net, 3, 3, 1000);
    return batcher_new(&(struct batcher_opts){.inner = &f.net.transport}, &f.batcher);
}

static int teardown(void **state)
{
    batcher_stop(f.batcher);
    hand_fini(&f.net);
    batcher_free(f.batcher);
    for (unsigned i = 0; i < f.n_sent; i++) {
        assert_int_not_equal(f.sent[i].err, PENDING);
        buf_fini(&f.sent[i].bytes);
        blob_unref(f.sent[i].response);
    }
    got_fini(&f.got);
    return rig_teardown(state);
}

static void on_done(struct call *c, int err, struct blob *response)
{
    struct sent *s = container_of(c, struct sent, call);
    size_t head_len;

    assert_int_equal(s->err, PENDING);
    buf_fini(&s->bytes);
    s->response = response;
    s->err = err < 0 ? err
                     : answer_decode(span_of(response->data, response->len), span_str(s->key),
                                     &s->answer, &head_len);
}

/* value: of an ACCEPT. */
static struct sent *send_value(enum message_kind kind, const char *key, uint64_t counter,
                               struct span value)
{
    struct sent *s = &f.sent[f.n_sent++];
    struct message m = rig_message(f.rig, kind, key);
    struct buf sums = {0};

    m.ballot = rig_ballot(counter);
    m.record = rig_record_for(counter, value, &sums);
    m.flags = kind == MSG_READ || kind == MSG_PREPARE ? MSG_WANT_VALUE : 0;
    if (f.same_value) {
        m.flags = MSG_SAME_VALUE;
        m.pin = rig_ballot(counter - 1);
    }
    message_encode(&s->bytes, &m);
    if (kind == MSG_ACCEPT && !f.same_value)
        buf_add_span(&s->bytes, value);
    buf_fini(&sums);
    (void)snprintf(s->key, sizeof(s->key), "%s", key);
    s->err = PENDING;
    s->call = (struct call){
        .head = buf_span(&s->bytes), .deadline_us = f.net.now_us + f.timeout_us, .done = on_done};
    s->call.spare = f.spare;
    f.batcher->ops->send(f.batcher, &s->call);
    return s;
}

static struct sent *send_key(enum message_kind kind, const char *key, uint64_t counter)
{
    return send_value(kind, key, counter, span_str(key));
}

/* Ends the loop's turn. Returns the number of requests so far. */
static unsigned n_requests(void)
{
    hand_run(&f.net);
    return f.net.n_calls;
}

/* The replica answers request i, which must be a batch. Returns the HTTP status. */
static int serve(unsigned i)
{
    struct buf out = {0};
    int status;

    assert_true(i < n_requests());
    status = replica_serve_batch(f.rig->r, NULL, NULL, f.net.calls[i]->head, &out);
    assert_true(status > 0);
    hand_answer_bytes(&f.net, i, buf_span(&out));
    buf_fini(&out);
    return status;
}

static void store_sized(const char *key, size_t len)
{
    struct span value = rig_pattern(len);

    assert_int_equal(rig_accept_in_pieces(f.rig, key, 1, value, len, &f.got), ANS_ACCEPTED);
    rig_span_free(value);
}

static void a_lone_message_leaves_at_once_and_later_ones_share_a_write(void **state)
{
    static const char *const keys[] = {"b", "c", "d"};

    (void)state;
    send_key(MSG_ACCEPT, "a", 5);
    assert_int_equal(n_requests(), 1);
    assert_true(span_eq(f.net.calls[0]->head, f.sent[0].call.head));
    for (unsigned i = 0; i < 3; i++) {
        send_key(MSG_ACCEPT, keys[i], 5);
        assert_int_equal(n_requests(), 1);
    }
    hand_say(&f.net, 0, ANS_ACCEPTED);
    assert_int_equal(serve(1), 200);
    assert_int_equal(batcher_n_requests(f.batcher), 2);
    assert_int_equal(f.n_groups, 1);
    assert_int_equal(f.n_grouped, 3);
    for (unsigned i = 0; i < 3; i++) {
        assert_int_equal(f.sent[i + 1].answer.kind, ANS_ACCEPTED);
        rig_read_value(f.rig, keys[i], &f.got);
        rig_assert_value(&f.got, keys[i]);
    }
}

static void accepts_in_batches_make_a_replica_busy(void **state)
{
    enum { PER_BATCH = 8 };

    (void)state;
    for (unsigned n = 0; n < 2 * LOAD_BUSY_REQUESTS; n += PER_BATCH) {
        unsigned lone = n_requests();

        assert_false(replica_is_busy(f.rig->r));
        send_key(MSG_ACCEPT, "lone", 5);
        assert_int_equal(n_requests(), lone + 1);
        for (unsigned i = 0; i < PER_BATCH; i++)
            send_key(MSG_ACCEPT, (char[]){'k', (char)('0' + n + i), '\0'}, 5);
        hand_say(&f.net, lone, ANS_ACCEPTED);
        assert_int_equal(serve(lone + 1), 200);
    }
    assert_true(replica_is_busy(f.rig->r));
}

static void a_stuck_request_holds_only_its_class_and_only_briefly(void **state)
{
    (void)state;
    send_key(MSG_ACCEPT, "a", 5);
    assert_int_equal(n_requests(), 1);
    send_key(MSG_ACCEPT, "b", 5);
    send_key(MSG_READ, "c", 5);
    send_key(MSG_PREPARE, "d", 5);
    assert_int_equal(n_requests(), 3);
    hand_run_until(&f.net, HAND_START_US + BATCHER_HOLD_US);
    assert_int_equal(n_requests(), 4);
    assert_int_equal(hand_message(&f.net, 3).kind, MSG_ACCEPT);
}

static void a_spare_message_waits_for_company_only_in_a_series(void **state)
{
    (void)state;
    f.spare = true;
    send_key(MSG_ACCEPT, "lone", 5);
    assert_int_equal(n_requests(), 1);
    hand_say(&f.net, 0, ANS_ACCEPTED);
    send_key(MSG_ACCEPT, "spare", 5);
    assert_int_equal(n_requests(), 1);
    f.spare = false;
    send_key(MSG_ACCEPT, "awaited", 5);
    assert_int_equal(serve(1), 200);
    assert_int_equal(f.n_grouped, 2);
    f.spare = true;
    send_key(MSG_ACCEPT, "last", 5);
    assert_int_equal(n_requests(), 2);
    hand_run_until(&f.net, HAND_START_US + CALL_SPARE_US);
    assert_int_equal(n_requests(), 3);
}

static void a_request_of_spare_messages_holds_nothing_back(void **state)
{
    (void)state;
    f.spare = true;
    send_key(MSG_ACCEPT, "spare", 5);
    assert_int_equal(n_requests(), 1);
    f.spare = false;
    send_key(MSG_ACCEPT, "awaited", 5);
    assert_int_equal(n_requests(), 2);
}

static void a_spare_accept_yields_to_a_later_value_of_its_key(void **state)
{
    (void)state;
    f.spare = true;
    send_key(MSG_ACCEPT, "a", 5);
    send_key(MSG_ACCEPT, "b", 5);
    send_key(MSG_ACCEPT, "a", 6);
    f.spare = false;
    send_key(MSG_ACCEPT, "a", 7);
    assert_int_equal(serve(0), 200);
    assert_int_equal(f.n_groups, 1);
    assert_int_equal(f.n_grouped, 2);
    assert_int_equal(f.sent[0].err, -ECANCELED);
    assert_int_equal(f.sent[1].answer.kind, ANS_ACCEPTED);
    assert_int_equal(f.sent[2].err, -ECANCELED);
    assert_int_equal(f.sent[3].answer.kind, ANS_ACCEPTED);
}

static void an_accept_that_is_awaited_newer_or_built_on_is_sent(void **state)
{
    (void)state;
    send_key(MSG_ACCEPT, "awaited", 5);
    send_key(MSG_ACCEPT, "awaited", 6);
    f.spare = true;
    send_key(MSG_ACCEPT, "newer", 6);
    send_key(MSG_ACCEPT, "newer", 5);
    send_key(MSG_ACCEPT, "built on", 5);
    f.same_value = true;
    send_key(MSG_ACCEPT, "built on", 6);
    serve(0);
    for (unsigned i = 0; i < f.n_sent; i += 2)
        assert_int_equal(f.sent[i].answer.kind, ANS_ACCEPTED);
}

static void each_message_has_its_own_deadline(void **state)
{
    (void)state;
    store_sized("b", 7);
    send_key(MSG_READ, "a", 5);
    f.timeout_us *= 2;
    send_key(MSG_READ, "b", 5);
    hand_run_until(&f.net, f.sent[0].call.deadline_us);
    assert_int_equal(f.sent[0].err, -ETIMEDOUT);
    assert_int_equal(f.net.calls[0]->deadline_us, f.sent[1].call.deadline_us);
    serve(0);
    assert_int_equal(f.sent[1].answer.record.size, 7);
}

static void each_accept_has_its_own_outcome(void **state)
{
    (void)state;
    rig_prepare(f.rig, "promised", 9, &f.got);
    send_key(MSG_ACCEPT, "promised", 5);
    send_key(MSG_ACCEPT, "full", 5);
    send_key(MSG_ACCEPT, "a", 6);
    send_key(MSG_ACCEPT, "a", 6);
    send_key(MSG_ACCEPT, "a", 5);
    send_key(MSG_ACCEPT, "corrupt", 5);
    f.sent[5].bytes.data[f.sent[5].bytes.len - 1] ^= 1;
    assert_int_equal(serve(0), 507);
    assert_int_equal(f.sent[0].answer.kind, ANS_REFUSE);
    assert_int_equal(f.sent[1].answer.status, 507);
    assert_int_equal(f.sent[2].answer.kind, ANS_ACCEPTED);
    assert_int_equal(f.sent[3].answer.kind, ANS_ACCEPTED);
    assert_int_equal(f.sent[4].answer.kind, ANS_REFUSE);
    assert_int_equal(f.sent[5].answer.status, 400);
    assert_int_equal(f.n_grouped, 2);
}

static void a_large_response_is_declined_before_anything_is_promised(void **state)
{
    (void)state;
    store_sized("large", INLINE_VALUE_MAX + 1);
    send_key(MSG_PREPARE, "large", 5);
    send_key(MSG_PREPARE, "small", 5);
    serve(0);
    assert_int_equal(f.sent[1].answer.kind, ANS_PROMISE);
    assert_ptr_equal(f.net.calls[1], &f.sent[0].call);
    assert_int_equal(rig_prepare(f.rig, "large", 5, &f.got), ANS_PROMISE);
}

static void requests_and_responses_are_split_at_their_limits(void **state)
{
    const unsigned n_fit = BATCH_RESPONSE_LEN / INLINE_VALUE_MAX;
    struct span value = rig_pattern(BATCH_REQUEST_LEN_MAX / 3);

    (void)state;
    store_sized("a", INLINE_VALUE_MAX);
    for (unsigned i = 0; i < n_fit + 2; i++)
        send_key(MSG_READ, "a", 5);
    serve(0);
    assert_int_equal(f.sent[n_fit - 1].err, 0);
    assert_int_equal(f.sent[n_fit].err, PENDING);
    serve(1);
    assert_true(f.sent[n_fit + 1].answer.has_value);
    for (unsigned i = 0; i < 4; i++)
        send_value(MSG_ACCEPT, "b", 5, value);
    assert_int_equal(n_requests(), 4);
    rig_span_free(value);
}

static void a_slow_store_declines_the_rest(void **state)
{
    (void)state;
    f.rig->tick = 50000;
    send_key(MSG_READ, "a", 5);
    send_key(MSG_READ, "b", 5);
    serve(0);
    assert_int_equal(f.sent[0].answer.kind, ANS_STATE);
    assert_ptr_equal(f.net.calls[1], &f.sent[1].call);
}

static void a_node_without_batches_gets_each_message_alone(void **state)
{
    (void)state;
    send_key(MSG_READ, "a", 5);
    send_key(MSG_READ, "b", 5);
    assert_int_equal(n_requests(), 1);
    hand_answer_bytes(&f.net, 0, span_str("KVA"));
    assert_ptr_equal(f.net.calls[1], &f.sent[0].call);
    assert_ptr_equal(f.net.calls[2], &f.sent[1].call);
}

static void the_fate_of_the_connection_reaches_every_message(void **state)
{
    (void)state;
    send_key(MSG_READ, "a", 5)->call.suspect_us = 8;
    send_key(MSG_READ, "b", 5)->call.fresh_us = 7;
    assert_int_equal(n_requests(), 1);
    assert_int_equal(f.net.calls[0]->fresh_us, 7);
    assert_int_equal(f.net.calls[0]->suspect_us, 8);
    f.net.calls[0]->begun_us = 9;
    f.net.calls[0]->begun(f.net.calls[0]);
    hand_fail(&f.net, 0, -ECONNRESET);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(f.sent[i].call.begun_us, 9);
        assert_int_equal(f.sent[i].err, -ECONNRESET);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_lone_message_leaves_at_once_and_later_ones_share_a_write),
        TEST(accepts_in_batches_make_a_replica_busy),
        TEST(a_stuck_request_holds_only_its_class_and_only_briefly),
        TEST(a_spare_message_waits_for_company_only_in_a_series),
        TEST(a_request_of_spare_messages_holds_nothing_back),
        TEST(a_spare_accept_yields_to_a_later_value_of_its_key),
        TEST(an_accept_that_is_awaited_newer_or_built_on_is_sent),
        TEST(each_message_has_its_own_deadline),
        TEST(each_accept_has_its_own_outcome),
        TEST(a_large_response_is_declined_before_anything_is_promised),
        TEST(requests_and_responses_are_split_at_their_limits),
        TEST(a_slow_store_declines_the_rest),
        TEST(a_node_without_batches_gets_each_message_alone),
        TEST(the_fate_of_the_connection_reaches_every_message),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
