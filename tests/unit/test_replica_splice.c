/* test_replica_splice.c - what a replica does with MSG_SPLICE, and what tokens may learn by it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/proto/batch_frame.h"
#include "common/proto/scope.h"
#include "node/replica/batch.h"
#include "tests/lib/unit/replica_rig.h"

struct accept {
    const char *key;
    uint64_t counter;
    const char *value;
    const char *source; /* NULL: nothing is spliced */
    uint32_t spliced_len;
};

static void add_message(struct buf *batch, const struct message *m, struct span value)
{
    struct buf bytes = {0};

    message_encode(&bytes, m);
    buf_add_span(&bytes, value);
    if (batch->len == 0)
        batch_frame_begin(batch);
    batch_frame_item(batch, bytes.len);
    buf_add_span(batch, buf_span(&bytes));
    buf_fini(&bytes);
}

static void add_accept(struct rig *f, struct buf *batch, struct accept a)
{
    struct message m = rig_message(f, MSG_ACCEPT, a.key);
    struct buf sums = {0};

    m.record = rig_record_for(a.counter, span_str(a.value), &sums);
    if (a.source != NULL) {
        m.flags = MSG_SPLICE;
        m.source_key = span_str(a.source);
        m.spliced_len = a.spliced_len;
    }
    add_message(batch, &m, span_str(a.value + a.spliced_len));
    buf_fini(&sums);
}

/* Finishes the batch. Returns its last response, whose spans are void. prefix NULL: no token. */
static struct answer serve(struct rig *f, const char *prefix, struct buf *batch)
{
    struct span items[BATCH_ITEMS_MAX];
    struct buf out = {0};
    struct scope scope;
    struct answer a;
    size_t len;
    int n;

    assert_int_equal(scope_init(&scope, ROLE_READ_WRITE, span_str(prefix ? prefix : "")), 0);
    n = replica_serve_batch(f->r, prefix ? &scope : NULL, NULL, buf_span(batch), &out);
    assert_true(n > 0);
    n = batch_frame_decode(buf_span(&out), items);
    assert_true(n > 0);
    assert_int_equal(answer_decode(items[n - 1], (struct span){0}, &a, &len), 0);
    buf_fini(&out);
    buf_fini(batch);
    return a;
}

static struct answer send_as(struct rig *f, const char *prefix, struct accept a)
{
    struct buf batch = {0};

    add_accept(f, &batch, a);
    return serve(f, prefix, &batch);
}

static enum answer_kind send_accept(struct rig *f, struct accept a)
{
    return send_as(f, NULL, a).kind;
}

/* value NULL: the key was never written. */
static void assert_stored(struct rig *f, const char *key, const char *value)
{
    struct got g = {0};

    assert_int_equal(rig_read_value(f, key, &g), ANS_STATE);
    if (value != NULL)
        rig_assert_value(&g, value);
    else
        assert_true(ballot_is_none(g.a.record.version));
    got_fini(&g);
}

static void the_first_bytes_come_from_any_version_of_the_source(void **state)
{
    struct rig *f = *state;

    assert_int_equal(send_accept(f, (struct accept){"a", 10, "hello", NULL, 0}), ANS_ACCEPTED);
    assert_int_equal(send_accept(f, (struct accept){"b", 11, "hello", "a", 5}), ANS_ACCEPTED);
    assert_int_equal(send_accept(f, (struct accept){"a", 12, "help!", "a", 3}), ANS_ACCEPTED);
    assert_stored(f, "a", "help!");
    assert_stored(f, "b", "hello");
}

static void a_source_that_is_absent_short_different_or_damaged_needs_the_value(void **state)
{
    static const char *const sources[] = {"absent", "short", "other", "damaged"};
    struct rig *f = *state;

    assert_int_equal(send_accept(f, (struct accept){"short", 10, "hell", NULL, 0}), ANS_ACCEPTED);
    assert_int_equal(send_accept(f, (struct accept){"other", 10, "jello", NULL, 0}), ANS_ACCEPTED);
    rig_damage(f, "damaged");
    for (size_t i = 0; i < sizeof(sources) / sizeof(sources[0]); i++)
        assert_int_equal(send_accept(f, (struct accept){"b", 11, "hello", sources[i], 5}),
                         ANS_NEED_VALUE);
    assert_stored(f, "b", NULL);
}

static void the_ballot_is_judged_before_the_source(void **state)
{
    struct rig *f = *state;

    assert_int_equal(send_accept(f, (struct accept){"b", 11, "hello", NULL, 0}), ANS_ACCEPTED);
    assert_int_equal(send_accept(f, (struct accept){"b", 11, "hello", "gone", 5}), ANS_ACCEPTED);
    assert_int_equal(send_accept(f, (struct accept){"b", 10, "hello", "gone", 5}), ANS_REFUSE);
    assert_stored(f, "b", "hello");
}

static void appends_in_one_batch_build_on_each_other(void **state)
{
    struct rig *f = *state;
    struct buf batch = {0};

    add_accept(f, &batch, (struct accept){"log", 10, "1", NULL, 0});
    add_accept(f, &batch, (struct accept){"log", 11, "12", "log", 1});
    add_accept(f, &batch, (struct accept){"log", 12, "123", "log", 2});
    assert_int_equal(serve(f, NULL, &batch).kind, ANS_ACCEPTED);
    assert_stored(f, "log", "123");
}

static void a_token_splices_only_from_its_prefix(void **state)
{
    struct rig *f = *state;

    assert_int_equal(send_accept(f, (struct accept){"d/a", 10, "hello", NULL, 0}), ANS_ACCEPTED);
    assert_int_equal(send_accept(f, (struct accept){"e/a", 10, "hello", NULL, 0}), ANS_ACCEPTED);
    assert_int_equal(send_as(f, "d/", (struct accept){"d/b", 11, "hello", "e/a", 5}).status, 403);
    assert_stored(f, "d/b", NULL);
    assert_int_equal(send_as(f, "d/", (struct accept){"d/b", 11, "hello", "d/a", 5}).kind,
                     ANS_ACCEPTED);
}

static void a_token_cannot_splice_from_a_record_that_is_hidden_from_it(void **state)
{
    struct rig *f = *state;
    struct message m = rig_message(f, MSG_ACCEPT, "d/copy");
    struct buf sums = {0}, batch = {0};

    m.record = rig_record_for(10, span_str("hello"), &sums);
    m.record.generation = m.record.rdev = 1;
    m.record.links = (struct links){.role = LINK_COPY, .group = 1, .id = 2};
    m.record.seq = m.record.n_recent = 2;
    m.record.recent[1] = 0; /* the longest prefix that may read it */
    add_message(&batch, &m, span_str("hello"));
    buf_fini(&sums);
    assert_int_equal(serve(f, NULL, &batch).kind, ANS_ACCEPTED);
    assert_int_equal(send_as(f, "d/", (struct accept){"d/b", 11, "hello", "d/copy", 5}).kind,
                     ANS_NEED_VALUE);
    assert_int_equal(send_accept(f, (struct accept){"d/b", 11, "hello", "d/copy", 5}),
                     ANS_ACCEPTED);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, rig_setup, rig_teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(the_first_bytes_come_from_any_version_of_the_source),
        TEST(a_source_that_is_absent_short_different_or_damaged_needs_the_value),
        TEST(the_ballot_is_judged_before_the_source),
        TEST(appends_in_one_batch_build_on_each_other),
        TEST(a_token_splices_only_from_its_prefix),
        TEST(a_token_cannot_splice_from_a_record_that_is_hidden_from_it),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
