/* test_compressed.c - compressed blocks: what one replica stores, refuses and serves. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <string.h>

#include "common/base/hash.h"
#include "common/proto/encodings/compressed.h"
#include "tests/lib/rng.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/replica_shortcuts.h"

#define N_BLOCKS 12U
#define N_BULK (COMPRESSED_LIST_PLAIN_MIN / BLOCK_LEN_MAX)
#define TRAILER_LEN 10U

/* Every third block does not shrink, and the last one is short. */
static uint8_t plain_bytes[N_BLOCKS][BLOCK_LEN_MAX], room[N_BLOCKS][BLOCK_LEN_MAX];
static struct block plain[N_BLOCKS], stored[N_BLOCKS];
static struct rig *rig;
static struct got got;

static int setup(void **state)
{
    struct block_series series = block_series_of(1, 2);

    rig_setup(state);
    rig = *state;
    rig->store->compresses = true;
    assert_int_equal(replica_join(rig->r, 1), 0);
    for (unsigned i = 0; i < N_BLOCKS; i++) {
        struct span compressed;

        for (size_t k = 0; k < BLOCK_LEN_MAX; k++)
            plain_bytes[i][k] = (uint8_t)(rng_mix(i * BLOCK_LEN_MAX + k) % (i % 3 == 1 ? 256 : 9));
        plain[i].bytes = span_of(plain_bytes[i], i + 1 < N_BLOCKS ? BLOCK_LEN_MAX : 1000);
        plain[i].ref = block_name(&series, 0, plain[i].bytes);
        compressed = block_compress(&(struct compressor){0}, &plain[i], room[i]);
        assert_int_equal(compressed.len == 0, i % 3 == 1);
        stored[i] = plain[i];
        if (compressed.len > 0)
            stored[i].bytes = compressed;
    }
    return 0;
}

static int teardown(void **state)
{
    got_fini(&got);
    return rig_teardown(state);
}

static void encode_padded(struct buf *list, const struct block *blocks, unsigned n)
{
    size_t n_zeros = block_list_encode_padded_table(list, blocks, n);

    for (unsigned i = 0; i < n; i++)
        buf_add_span(list, blocks[i].bytes);
    while (n_zeros-- > 0)
        buf_u8(list, 0);
}

/* Frees the list. */
static unsigned stage_list(struct buf *list)
{
    struct message m = rig_message(rig, MSG_STAGE, "k");

    m.length = list->len;
    got_fini(&got);
    rig_send(rig, &m, buf_span(list), &got);
    buf_fini(list);
    return got.status;
}

static unsigned stage(const struct block *blocks, unsigned n)
{
    struct buf list = {0};

    encode_padded(&list, blocks, n);
    return stage_list(&list);
}

static struct block_list fetch(unsigned n, uint32_t flags)
{
    struct message m = rig_message(rig, MSG_FETCH, "k");
    struct block_ref refs[N_BLOCKS];
    struct block_list list;

    for (unsigned i = 0; i < n; i++)
        refs[i] = plain[i].ref;
    m.refs = span_of(refs, n * sizeof(refs[0]));
    m.flags = flags;
    got_fini(&got);
    rig_send(rig, &m, (struct span){0}, &got);
    assert_int_equal(block_list_open(got.value, &list), 0);
    return list;
}

/* The list has the first n of these blocks, but for the one at `lacking`. */
static void assert_list(struct block_list list, const struct block *blocks, unsigned n,
                        unsigned lacking)
{
    struct block b;

    for (unsigned i = 0; i < n; i++)
        assert_true(i == lacking ||
                    (block_list_next(&list, &b) && block_ref_eq(b.ref, blocks[i].ref) &&
                     span_eq(b.bytes, blocks[i].bytes)));
    assert_false(block_list_next(&list, &b));
}

/* Returns a block with this frame and a right check. It borrows from *out. */
static struct block forge(struct block_ref ref, struct span frame, size_t plain_len,
                          struct buf *out)
{
    buf_add_span(out, frame);
    buf_u16(out, (uint16_t)plain_len);
    buf_u64(out, hash_xxh3(buf_span(out)) ^ block_ref_hash(ref));
    return (struct block){ref, .bytes = buf_span(out)};
}

static struct span frame_of(const struct block *b)
{
    return span_of(b->bytes.data, b->bytes.len - TRAILER_LEN);
}

static void only_bulk_is_served_compressed_and_only_on_request(void **state)
{
    struct value list;
    struct block_list expanded;

    (void)state;
    assert_int_equal(stage(stored, N_BLOCKS), 200);
    assert_list(fetch(N_BLOCKS, 0), plain, N_BLOCKS, N_BLOCKS);
    assert_list(fetch(N_BULK - 1, MSG_COMPRESSED), plain, N_BULK - 1, N_BLOCKS);
    assert_list(fetch(N_BLOCKS, MSG_COMPRESSED), stored, N_BLOCKS, N_BLOCKS);
    assert_int_equal(got.value.len % BLOCK_LIST_PADDED_TO, 0);
    assert_int_equal(value_copy(got.value, &list), 0);
    assert_int_equal(block_list_expand(&list), 0);
    assert_int_equal(block_list_open(value_span(list), &expanded), 0);
    assert_list(expanded, plain, N_BLOCKS, N_BLOCKS);
    value_fini(&list);
}

static void a_node_that_has_stopped_compressing_takes_and_serves_only_plain_blocks(void **state)
{
    (void)state;
    assert_int_equal(stage(stored, N_BLOCKS), 200);
    rig->store->compresses = false;
    assert_list(fetch(N_BLOCKS, MSG_COMPRESSED), plain, N_BLOCKS, N_BLOCKS);
    assert_int_equal(stage(stored, 1), 400);
}

static void a_flipped_bit_anywhere_is_damage(void **state)
{
    const size_t places[] = {0, 100, stored[2].bytes.len - TRAILER_LEN, stored[2].bytes.len - 1};

    (void)state;
    for (size_t i = 0; i < sizeof(places) / sizeof(places[0]); i++) {
        room[2][places[i]] ^= 1;
        assert_int_equal(rig->store->ops->blocks_put(rig->store, stored, N_BLOCKS, true), 0);
        assert_list(fetch(N_BLOCKS, 0), plain, N_BLOCKS, 2);
        assert_int_equal(got.a.states.data[2], BLOCK_DAMAGED);
        assert_list(fetch(N_BLOCKS, MSG_COMPRESSED), stored, N_BLOCKS, 2);
        assert_int_equal(got.a.states.data[2], BLOCK_DAMAGED);
        room[2][places[i]] ^= 1;
    }
}

static void assert_refused(struct block_ref ref, struct span frame, size_t plain_len)
{
    struct buf bytes = {0};
    struct block b = forge(ref, frame, plain_len, &bytes);

    assert_int_equal(stage(&b, 1), 400);
    assert_int_equal(replica_block_stats(rig->r)->n_stored, 0);
    buf_fini(&bytes);
}

static void a_frame_must_yield_exactly_its_block(void **state)
{
    const struct block *last = &stored[N_BLOCKS - 1];
    struct buf twice = {0}, bytes = {0}, list = {0};
    struct block same = forge(plain[0].ref, frame_of(&stored[0]), BLOCK_LEN_MAX, &bytes);

    (void)state;
    assert_true(span_eq(same.bytes, stored[0].bytes));
    assert_refused(plain[0].ref, frame_of(&stored[2]), BLOCK_LEN_MAX); /* other contents */
    assert_refused(plain[0].ref, frame_of(&stored[0]), BLOCK_LEN_MAX - 1);
    assert_refused(plain[0].ref, frame_of(&stored[0]), BLOCK_LEN_MAX + 1);
    assert_refused(last->ref, frame_of(last), 1001);
    assert_refused(last->ref, span_of(last->bytes.data, frame_of(last).len - 1), 1000);
    buf_add_span(&twice, frame_of(last));
    buf_u8(&twice, 0);
    assert_refused(last->ref, buf_span(&twice), 1000);
    block_list_encode(&list, stored, 1); /* which announces plain blocks */
    assert_int_equal(stage_list(&list), 400);
    buf_fini(&twice);
    buf_fini(&bytes);
}

static void a_list_may_not_expand_beyond_the_limit(void **state)
{
    static struct block many[BLOCK_LIST_LEN_MAX / BLOCK_LEN_MAX + 1];
    const unsigned n = sizeof(many) / sizeof(many[0]);
    struct buf encoded = {0};
    struct value list;

    (void)state;
    for (unsigned i = 0; i < n; i++)
        many[i] = stored[0];
    encode_padded(&encoded, many, n);
    assert_int_equal(value_copy(buf_span(&encoded), &list), 0);
    assert_int_equal(block_list_expand(&list), -EBADMSG);
    assert_int_equal(stage_list(&encoded), 413);
    value_fini(&list);
}

/* As when a node's data directory is itself kept in kvfs. */
static void a_file_that_holds_a_compressed_block_stays_as_it_is(void **state)
{
    struct block_series series = block_series_of(3, 4);
    struct block copy = {block_name(&series, 0, stored[0].bytes), .bytes = stored[0].bytes};

    (void)state;
    assert_false(block_is_compressed(&copy));
    assert_int_equal(block_expand(&copy, room[1]), 0);
    assert_true(span_eq(copy.bytes, stored[0].bytes));
}

static void a_plain_list_is_compressed_but_for_its_damaged_blocks(void **state)
{
    struct buf encoded = {0};
    struct block_list list;
    struct value value;
    struct block b;

    (void)state;
    plain_bytes[0][7] ^= 1;
    stored[0] = plain[0];
    block_list_encode(&encoded, plain, N_BLOCKS);
    assert_int_equal(value_copy(buf_span(&encoded), &value), 0);
    assert_int_equal(block_list_compress(&value), 0);
    assert_int_equal(block_list_open(value_span(value), &list), 0);
    assert_true(list.has_compressed && list.n == N_BLOCKS);
    for (unsigned i = 0; block_list_next(&list, &b); i++)
        assert_true(block_ref_eq(b.ref, stored[i].ref) && span_eq(b.bytes, stored[i].bytes));
    value_fini(&value);
    buf_fini(&encoded);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
    const struct CMUnitTest tests[] = {
        TEST(only_bulk_is_served_compressed_and_only_on_request),
        TEST(a_node_that_has_stopped_compressing_takes_and_serves_only_plain_blocks),
        TEST(a_flipped_bit_anywhere_is_damage),
        TEST(a_frame_must_yield_exactly_its_block),
        TEST(a_list_may_not_expand_beyond_the_limit),
        TEST(a_file_that_holds_a_compressed_block_stays_as_it_is),
        TEST(a_plain_list_is_compressed_but_for_its_damaged_blocks),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
