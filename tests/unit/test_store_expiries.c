/* test_store_expiries.c - the index of expiries in every kind of store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/proto/key_class.h"
#include "common/proto/record.h"
#include "node/replica/expiries.h"
#include "node/store/expiry_row.h"
#include "tests/lib/stores/each_store.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/rng.h"

#define N_KEYS 20U
#define N_TIMES 6
#define TIME_STEP INT64_C(0x7fffff0001) /* changes bytes at both ends */

static void put(struct store *s, struct span key, int64_t expires_ns)
{
    struct record rec = {.version = {1, 1, 0}, .generation = 1, .expires_ns = expires_ns};
    struct buf bytes = {0};

    record_encode(&bytes, key, &rec);
    assert_int_equal(put_bytes(s, key, buf_span(&bytes), (struct span){0}), 0);
    buf_fini(&bytes);
}

/* Returns the rows before that time, which it lists three at a time. */
static struct buf rows_before(struct store *s, int64_t end_ns)
{
    struct buf rows = {0}, after = {0}, before = {0};
    int n;

    expiry_row_add(&after, 0, (struct span){0});
    expiry_row_add(&before, end_ns, (struct span){0});
    do {
        n = s->ops->expiries_list(s, buf_span(&after), buf_span(&before), 3, &rows);
        assert_in_range(n, 0, 3);
        for (struct cursor c = cursor_of(buf_span(&rows)); cursor_left(&c) > 0;) {
            buf_clear(&after);
            buf_add_span(&after, cursor_bytes16(&c));
        }
    } while (n == 3);
    buf_fini(&after);
    buf_fini(&before);
    return rows;
}

static void assert_agrees(struct store *s, const int64_t *model, int64_t end_ns)
{
    struct buf rows = rows_before(s, end_ns);
    struct cursor c = cursor_of(buf_span(&rows));

    for (int64_t time = TIME_STEP; time < end_ns; time += TIME_STEP) {
        for (unsigned i = 0; i < N_KEYS; i++) {
            struct span row = model[i] == time ? cursor_bytes16(&c) : (struct span){0};

            assert_true(model[i] != time ||
                        (expiry_row_time(row) == time &&
                         span_eq(expiry_row_key(row), span_of(&(uint8_t){0x70 + i}, 1))));
        }
    }
    assert_int_equal(cursor_left(&c), 0);
    buf_fini(&rows);
}

static void the_index_follows_puts_and_drops(void **state)
{
    struct fixture *f = *state;
    int64_t model[N_KEYS] = {0};
    struct rng rng = {1};

    for (unsigned step = 1; step <= 200; step++) {
        unsigned i = (unsigned)rng_below(&rng, N_KEYS);
        uint8_t name = (uint8_t)(0x70 + i);

        model[i] = TIME_STEP * (int64_t)rng_below(&rng, N_TIMES);
        if (model[i] == 0 && rng_chance(&rng, 500))
            assert_int_equal(f->s->ops->drop(f->s, span_of(&name, 1)), 0);
        else
            put(f->s, span_of(&name, 1), model[i]);
        if (step % 100 == 0)
            assert_int_equal(reopen(f), 0);
        assert_agrees(f->s, model, TIME_STEP * (int64_t)rng_between(&rng, 1, N_TIMES));
    }
}

static void a_snapshot_is_not_indexed_and_a_row_can_be_dropped(void **state)
{
    struct fixture *f = *state;
    struct buf key = {0}, rows;
    struct cursor c;

    key_derive(&key, KEY_SNAPSHOT, 1, span_str("k"));
    put(f->s, buf_span(&key), TIME_STEP);
    put(f->s, span_str("k"), TIME_STEP);
    rows = rows_before(f->s, INT64_MAX);
    c = cursor_of(buf_span(&rows));
    assert_int_equal(f->s->ops->expiries_drop(f->s, cursor_bytes16(&c)), 0);
    assert_int_equal(cursor_left(&c), 0);
    buf_fini(&rows);
    assert_int_equal(rows_before(f->s, INT64_MAX).len, 0);
    buf_fini(&key);
}

static unsigned n_dropped;

static int count_drop(struct store *s, struct span row)
{
    (void)s, (void)row;
    n_dropped++;
    return 0;
}

static void a_replica_drops_a_row_only_if_the_record_disowns_it(void **state)
{
    struct rig *f = *state;
    const struct store_ops *real = f->store->ops;
    struct store_ops counting = *real;
    struct buf row = {0};

    counting.expiries_drop = count_drop;
    f->store->ops = &counting;
    expiry_row_add(&row, TIME_STEP, span_str("k"));
    put(f->store, span_str("k"), TIME_STEP);
    assert_true(expiries_confirm(f->r, buf_span(&row)));
    rig_damage(f, "k");
    assert_true(expiries_confirm(f->r, buf_span(&row)));
    assert_int_equal(n_dropped, 0);
    put(f->store, span_str("k"), 2 * TIME_STEP);
    assert_false(expiries_confirm(f->r, buf_span(&row)));
    assert_int_equal(n_dropped, 1);
    f->store->ops = real;
    buf_fini(&row);
}

#define IN(k, test) IN_STORE(k, test, each_store_setup)
#define IN_ALL(test) IN(MEMORY, test), IN(DISK, test), IN(REDIS, test)

int main(void)
{
    const struct CMUnitTest tests[] = {
        IN_ALL(the_index_follows_puts_and_drops),
        IN_ALL(a_snapshot_is_not_indexed_and_a_row_can_be_dropped),
        cmocka_unit_test_setup_teardown(a_replica_drops_a_row_only_if_the_record_disowns_it,
                                        rig_setup, rig_teardown),
    };

    return cmocka_run_group_tests_name("store_expiries", tests, NULL, NULL);
}
