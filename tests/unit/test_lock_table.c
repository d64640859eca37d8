/* test_lock_table.c - the lock table, against a model that keeps a type for each owner and byte. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/limits.h"
#include "common/lock/coalesce.h"
#include "common/lock/keys.h"
#include "common/lock/table.h"
#include "common/proto/keypath.h"
#include "tests/lib/rng.h"

#define N_OWNERS 8u /* bit 0: the owner; bit 1: its mount; bit 2: flock */
#define N_BYTES 12u /* the last stands for the rest of the file */

struct model {
    enum lock_type types[N_OWNERS][N_BYTES];
};

static struct lock lock_of(unsigned owner, enum lock_type type, uint64_t start, uint64_t end)
{
    return (struct lock){.owner = owner & 1,
                         .lease = 1 + (owner & 2),
                         .flags = owner & 4 ? LOCK_FLOCK : 0,
                         .type = type,
                         .start = start,
                         .end = end == N_BYTES - 1 ? LOCK_EOF : end};
}

static void assert_matches(const struct lock_table *t, const struct model *m)
{
    size_t n_runs = 0;

    for (unsigned o = 0; o < N_OWNERS; o++) {
        for (unsigned b = 0; b < N_BYTES; b++) {
            struct lock probe = lock_of(o, LOCK_NONE, b, b);

            assert_int_equal(lock_table_strongest(t, &probe), m->types[o][b]);
            n_runs +=
                m->types[o][b] != LOCK_NONE && (b == 0 || m->types[o][b - 1] != m->types[o][b]);
        }
    }
    assert_int_equal(t->n, n_runs);
}

static void step(struct lock_table *t, struct model *m, struct rng *rng)
{
    unsigned owner = rng_below(rng, N_OWNERS);
    uint64_t start = rng_below(rng, N_BYTES), end = rng_between(rng, start, N_BYTES - 1);
    struct lock l = lock_of(owner, rng_below(rng, 3), start, end);
    bool blocked = false, covered = true;

    for (uint64_t b = start; b <= end && l.type != LOCK_NONE; b++) {
        covered &= m->types[owner][b] >= l.type;
        for (unsigned o = owner & 4; o < (owner & 4) + 4; o++)
            blocked |= o != owner && m->types[o][b] + l.type > 2 * LOCK_SHARED;
    }
    assert_int_equal(lock_table_covers(t, &l), covered);
    assert_int_equal(l.type != LOCK_NONE && lock_table_blocker(t, &l) != NULL, blocked);
    if (blocked)
        return;
    assert_int_equal(lock_table_set(t, &l), 0);
    for (uint64_t b = start; b <= end; b++)
        m->types[owner][b] = l.type;
}

static void random_changes_match_the_model_and_survive_encoding(void **state)
{
    struct lock_table t = {0};
    struct model m = {0};
    struct rng rng = {1};

    (void)state;
    buf_add_str(&t.key, "file");
    for (unsigned i = 0; i < 20000; i++) {
        struct buf bytes = {0};

        step(&t, &m, &rng);
        lock_table_encode(&bytes, &t);
        assert_int_equal(lock_table_decode(span_of(bytes.data, bytes.len - 1), &t), -EBADMSG);
        assert_int_equal(lock_table_decode(buf_span(&bytes), &t), 0);
        assert_matches(&t, &m);
        buf_fini(&bytes);
    }
    lock_table_fini(&t);
}

static void only_an_unblocked_waiter_keeps_others_back(void **state)
{
    struct lock holder = lock_of(0, LOCK_SHARED, 0, 0), waiter = lock_of(2, LOCK_EXCLUSIVE, 0, 1);
    struct lock late = lock_of(3, LOCK_SHARED, 1, 1);
    struct lock_table t = {0};

    (void)state;
    waiter.wait_id = 1;
    assert_int_equal(lock_table_set(&t, &holder), 0);
    assert_int_equal(lock_table_append(&t, &waiter), 0);
    assert_null(lock_table_blocker(&t, &late));
    lock_table_remove(&t, 0);
    assert_ptr_equal(lock_table_blocker(&t, &late), &t.locks[0]);
    assert_null(lock_table_blocker(&t, &waiter));
    lock_table_fini(&t);
}

static void keys_are_internal_and_may_be_shortened(void **state)
{
    struct lock_key room;
    struct span key = lock_key_make(LOCK_TABLE_PREFIX, 0xfedcba9876543210u, &room);
    uint64_t id;

    (void)state;
    assert_true(span_eq(key, span_of("\0lock/fedcba9876543210", 22)));
    assert_int_equal(key_check(key), -EINVAL);
    assert_int_equal(key_check_stored(key), 0);
    assert_int_equal(key_check_stored(span_of(key.data, 1)), -EINVAL);
    assert_int_equal(lock_key_parse(LOCK_LEASE_PREFIX, key, &id), 0);
    assert_int_equal(lock_key_parse(LOCK_TABLE_PREFIX, span_of(key.data, 10), &id), 16);
    assert_int_equal(id, 0xfedc000000000000u);
}

static void a_coalesced_table_blocks_the_same_requests_of_other_mounts(void **state)
{
    struct lock_table t = {0}, stored = {0};
    uint64_t n_holders = 0;

    (void)state;
    for (unsigned i = 0; i < 3000; i++) {
        struct lock l = lock_of(i % 2 * 4, LOCK_SHARED, i % 3, i % 3 + i % 5);

        l.owner = i;
        l.type = i == 100 ? LOCK_EXCLUSIVE : l.type;
        l.flags |= i == 200 ? LOCK_ONE_MOUNT : 0;
        assert_int_equal(lock_table_append(&t, &l), 0);
    }
    assert_int_equal(lock_table_coalesce(&t, 1, &stored), 0);
    assert_int_equal(stored.n, 2 * 3 * 5 + 2);
    for (size_t i = 0; i < stored.n; i++)
        n_holders += lock_n_holders(&stored.locks[i]);
    assert_int_equal(n_holders, t.n);
    for (unsigned i = 0; i < 4 * N_BYTES; i++) {
        struct lock l =
            lock_of(2 + (i & 1) * 4, i & 2 ? LOCK_SHARED : LOCK_EXCLUSIVE, i / 4, i / 4);

        assert_int_equal(lock_table_blocker(&stored, &l) != NULL,
                         lock_table_blocker(&t, &l) != NULL);
    }
    lock_table_fini(&t);
    lock_table_fini(&stored);
}

static void a_full_table_fits_the_value_that_any_token_may_store(void **state)
{
    struct lock_table t = {0};

    (void)state;
    for (unsigned i = 0; i < KEY_LEN_MAX; i++)
        buf_u8(&t.key, 'k');
    for (unsigned i = 0; i < LOCKS_STORED_MAX + WAITERS_STORED_MAX; i++) {
        struct lock l = {.lease = 1 + i, .type = LOCK_EXCLUSIVE, .start = i, .end = i};
        struct lock_table stored = {0};
        struct buf bytes = {0};

        memset(l.host, 'h', LOCK_HOST_LEN_MAX);
        assert_int_equal(lock_table_append(&t, &l), 0);
        assert_int_equal(lock_table_coalesce(&t, 1, &stored), 0);
        lock_table_encode(&bytes, &stored);
        assert_in_range(bytes.len, 1, INLINE_VALUE_MAX);
        buf_fini(&bytes);
        lock_table_fini(&stored);
    }
    lock_table_fini(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_changes_match_the_model_and_survive_encoding),
        cmocka_unit_test(only_an_unblocked_waiter_keeps_others_back),
        cmocka_unit_test(a_coalesced_table_blocks_the_same_requests_of_other_mounts),
        cmocka_unit_test(a_full_table_fits_the_value_that_any_token_may_store),
        cmocka_unit_test(keys_are_internal_and_may_be_shortened),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
