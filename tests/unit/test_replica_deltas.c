/* test_replica_deltas.c - deltas and excerpts: what one replica stores, refuses and reveals. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <string.h>

#include "common/proto/batch_frame.h"
#include "common/proto/encodings/delta.h"
#include "common/proto/scope.h"
#include "common/proto/encodings/sketch.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/replica_shortcuts.h"

static uint8_t old_bytes[BLOCK_LEN_MAX], new_bytes[BLOCK_LEN_MAX];
static struct block origin, delta;
static struct block_series series;
static struct rig *rig;
static struct got got;

static void put(struct block b)
{
    assert_int_equal(rig->store->ops->blocks_put(rig->store, &b, 1, true), 0);
}

static int setup(void **state)
{
    rig_setup(state);
    rig = *state;
    assert_int_equal(replica_join(rig->r, 1), 0);
    series = block_series_of(1, 2);
    for (size_t i = 0; i < BLOCK_LEN_MAX; i++)
        old_bytes[i] = new_bytes[i] = (uint8_t)(i % 251);
    memset(new_bytes + 4096, 'x', 4096);
    origin = (struct block){.bytes = span_of(old_bytes, BLOCK_LEN_MAX)};
    origin.ref = block_name(&series, 0, origin.bytes);
    delta = (struct block){.origin = origin.ref, .bytes = span_of(new_bytes, BLOCK_LEN_MAX)};
    delta.ref = block_name(&series, 0, delta.bytes);
    delta.unchanged = delta_compare(0, origin.bytes, delta.bytes);
    return 0;
}

static int teardown(void **state)
{
    got_fini(&got);
    return rig_teardown(state);
}

static struct message stage_of(const char *key, const struct block *b, struct buf *list)
{
    struct message m = rig_message(rig, MSG_STAGE, key);

    delta_list_encode(list, b, 1);
    m.flags = MSG_DELTAS;
    m.length = list->len;
    m.expanded_len = (uint32_t)block_list_len(b, 1);
    return m;
}

static struct replica_request *begin(const struct scope *scope, const struct message *m,
                                     struct span body)
{
    struct replica_request *rq;
    struct buf bytes = {0};

    message_encode(&bytes, m);
    buf_add_span(&bytes, body);
    assert_int_equal(replica_begin(rig->r, bytes.len, &rq), 0);
    replica_restrict(rq, scope);
    (void)replica_feed(rq, buf_span(&bytes));
    buf_fini(&bytes);
    return rq;
}

/* Returns the status, and leaves the response in `got`. */
static unsigned send(const struct scope *scope, const struct message *m, struct span body)
{
    struct reply reply;
    size_t head_len;

    got_fini(&got);
    replica_end(begin(scope, m, body), &reply);
    got.status = reply.status;
    assert_true(rig_read_reply(&reply, &got.bytes) >= 0);
    reply_fini(&reply);
    assert_int_equal(answer_decode(buf_span(&got.bytes), m->key, &got.a, &head_len), 0);
    got.value = span_of(got.bytes.data + head_len, got.bytes.len - head_len);
    return got.status;
}

static unsigned stage(const struct scope *scope, const char *key, struct block b)
{
    struct buf list = {0};
    struct message m = stage_of(key, &b, &list);
    unsigned status = send(scope, &m, buf_span(&list));

    buf_fini(&list);
    return status;
}

/* Returns the bytes that the replica sends for one block; none if it has none. */
static struct span fetch(const struct scope *scope, const char *key, struct block_ref ref,
                         uint32_t omitted)
{
    struct message m = rig_message(rig, MSG_FETCH, key);
    struct block_list list;
    struct block b = {0};

    m.refs = span_of(&ref, sizeof(ref));
    m.flags = omitted != 0 ? MSG_EXCERPTS : 0;
    m.omitted = omitted;
    (void)send(scope, &m, (struct span){0});
    assert_int_equal(block_list_open(got.value, &list), 0);
    (void)block_list_next(&list, &b);
    return b.bytes;
}

static uint64_t n_stored(void)
{
    return replica_block_stats(rig->r)->n_stored;
}

static void a_delta_is_stored_as_its_whole_block(void **state)
{
    (void)state;
    put(origin);
    assert_int_equal(delta_changed_len(&delta), 4096);
    assert_int_equal(stage(NULL, "k", delta), 200);
    assert_int_equal(got.a.kind, ANS_ACCEPTED);
    assert_true(span_eq(fetch(NULL, "k", delta.ref, 0), delta.bytes));
    assert_true(span_eq(fetch(NULL, "k", origin.ref, 0), origin.bytes));
}

static void an_absent_or_damaged_origin_asks_for_blocks(void **state)
{
    (void)state;
    assert_int_equal(stage(NULL, "k", delta), 200);
    assert_int_equal(got.a.kind, ANS_NEED_VALUE);
    assert_int_equal(rig->n_damage_told, 0);
    old_bytes[5000] ^= 1; /* in a slot that the delta replaces */
    put(origin);
    assert_int_equal(stage(NULL, "k", delta), 200);
    assert_int_equal(got.a.kind, ANS_NEED_VALUE);
    assert_int_equal(rig->n_damage_told, 1);
    assert_int_equal(n_stored(), 0);
}

static void a_wrong_delta_is_never_stored(void **state)
{
    struct block other = {.bytes = span_of("other", 5)}, wrong = delta;
    struct buf list = {0};
    struct message m = stage_of("k", &delta, &list);

    (void)state;
    other.ref = block_name(&series, 0, other.bytes);
    put(origin);
    put(other);
    wrong.unchanged |= UINT64_C(1) << 8;
    assert_int_equal(stage(NULL, "k", wrong), 400);
    wrong = delta;
    wrong.origin = other.ref;
    assert_int_equal(stage(NULL, "k", wrong), 400);
    wrong.origin = BLOCK_HOLE;
    assert_int_equal(stage(NULL, "k", wrong), 400);
    m.expanded_len--;
    assert_int_equal(send(NULL, &m, buf_span(&list)), 400);
    m.expanded_len++;
    list.data[list.len - 1] ^= 1;
    assert_int_equal(send(NULL, &m, buf_span(&list)), 400);
    assert_int_equal(n_stored(), 0);
    buf_fini(&list);
}

static void an_excerpt_has_only_the_wanted_parts_of_a_full_block(void **state)
{
    struct block tail = {.bytes = span_of(old_bytes, BLOCK_LEN_MAX - 512)};
    uint32_t omitted = ~parts_of_range(8192, 4096);
    struct span excerpt;

    (void)state;
    tail.ref = block_name(&series, 0, tail.bytes);
    put(origin);
    put(tail);
    excerpt = fetch(NULL, "k", origin.ref, omitted);
    assert_int_equal(excerpt_verify(origin.ref, omitted, excerpt), 0);
    assert_int_equal(excerpt.len, SKETCH_LEN + 4096);
    assert_memory_equal(excerpt.data + SKETCH_LEN, old_bytes + 8192, 4096);
    assert_true(span_eq(fetch(NULL, "k", tail.ref, omitted), tail.bytes));
    assert_true(span_eq(fetch(NULL, "k", origin.ref, 1), origin.bytes)); /* it would be longer */
}

/* The whole reference of a block is the only way to it, and only a readable record reveals that. */
static void a_token_reaches_no_block_of_another_prefix(void **state)
{
    struct scope only_a = {.role = ROLE_READ_WRITE, .prefix = "a/", .prefix_len = 2};
    struct block guess = delta;

    (void)state;
    put(origin);
    assert_int_equal(stage(&only_a, "b/k", delta), 403);
    assert_int_equal(fetch(&only_a, "b/k", origin.ref, ALL_PARTS).len, 0);
    assert_int_equal(got.status, 403);
    for (size_t i = 1; i < sizeof(guess.origin); i++) {
        guess.origin = origin.ref;
        ((uint8_t *)&guess.origin)[i] ^= 1;
        assert_int_equal(stage(&only_a, "a/k", guess), 200);
        assert_int_equal(got.a.kind, ANS_NEED_VALUE);
        assert_int_equal(fetch(&only_a, "a/k", guess.origin, ALL_PARTS).len, 0);
    }
    assert_int_equal(n_stored(), 0);
}

static void expansion_is_charged_by_its_head_and_kept_out_of_batches(void **state)
{
    struct buf list = {0};
    struct message m = stage_of("k", &delta, &list);
    struct replica_request *rq;
    struct reply reply;

    (void)state;
    m.expanded_len = BLOCK_LIST_LEN_MAX;
    rq = begin(NULL, &m, buf_span(&list));
    assert_int_equal(replica_memory_needed(rq), BLOCK_LIST_LEN_MAX + list.len);
    assert_false(replica_ask(rq, &reply));
    replica_abort(rq);
    m.kind = MSG_ACCEPT;
    assert_int_equal(batch_class_of(&m, list.len), BATCH_NEVER);
    buf_fini(&list);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_delta_is_stored_as_its_whole_block),
        TEST(an_absent_or_damaged_origin_asks_for_blocks),
        TEST(a_wrong_delta_is_never_stored),
        TEST(an_excerpt_has_only_the_wanted_parts_of_a_full_block),
        TEST(a_token_reaches_no_block_of_another_prefix),
        TEST(expansion_is_charged_by_its_head_and_kept_out_of_batches),
    };

    return cmocka_run_group_tests_name("replica_deltas", tests, NULL, NULL);
}
