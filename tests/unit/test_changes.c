/* test_changes.c - the ring buffer of the last changes: order, bounds, and waking the waiter. */
#include "node/replica/tables/changes.h"

#include <errno.h>
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/base/clock.h"

#include "common/base/limits.h"
#include "common/lock/keys.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/audience.h"
#include "node/replica/replica_impl.h"
#include "tests/lib/unit/replica_rig.h"

#define BYTES (16u << 10)

static struct changes *make(unsigned n_max)
{
    struct changes *c;

    assert_int_equal(changes_new(77, n_max, BYTES, &c), 0);
    assert_int_equal(changes_life(c), 77);
    return c;
}

/* Adds the i-th change, with a key of this length that begins with i. */
static void add(struct changes *c, uint64_t i, size_t len)
{
    char key[KEY_LEN_MAX];

    memset(key, 'k', sizeof(key));
    memcpy(key, &i, sizeof(i));
    changes_add(c, (struct change){
                       .key = span_of(key, len), .version = {i, 2 * i, 0}, .deleted = i % 3 == 0});
}

/* Reads all changes after `after`, max bytes at a time, and checks that each is what add()
 * made. Returns the number of the last one. */
static uint64_t read_all(struct changes *c, uint64_t after, size_t max, unsigned *n_reads)
{
    struct buf b = {0};
    struct change ch;
    uint64_t upto = after;
    int err;

    *n_reads = 0;
    do {
        struct cursor from;

        buf_clear(&b);
        after = upto;
        err = changes_read(c, after, max, &b, &upto);
        assert_int_equal(err, 0);
        from = cursor_of(buf_span(&b));
        while (changes_next(&from, &ch)) {
            uint64_t i;

            memcpy(&i, ch.key.data, sizeof(i));
            assert_int_equal(ch.number, ++after);
            assert_int_equal(i, ch.number);
            assert_int_equal(ch.version.counter, i);
            assert_int_equal(ch.version.proposer, 2 * i);
            assert_int_equal(ch.deleted, i % 3 == 0);
        }
        assert_int_equal(after, upto);
        ++*n_reads;
    } while (b.len > 0);
    buf_fini(&b);
    return upto;
}

static void changes_come_back_in_order_and_once(void **state)
{
    struct changes *c = make(1000);
    unsigned n;

    (void)state;
    assert_int_equal(read_all(c, 0, 100, &n), 0);
    for (uint64_t i = 1; i <= 100; i++)
        add(c, i, 8 + i % 5);
    assert_int_equal(changes_latest(c), 100);
    assert_int_equal(read_all(c, 0, 1 << 20, &n), 100);
    assert_int_equal(n, 2);
    assert_int_equal(read_all(c, 0, 100, &n), 100); /* a few at a time */
    assert_true(n > 30);
    assert_int_equal(read_all(c, 99, 1, &n), 100); /* at least one, however small max is */
    assert_int_equal(read_all(c, 100, 100, &n), 100);
    changes_free(c);
}

static void reading_from_a_forgotten_or_future_change_fails(void **state)
{
    struct changes *c = make(10);
    struct buf b = {0};
    uint64_t upto = 0;
    unsigned n;

    (void)state;
    for (uint64_t i = 1; i <= 25; i++)
        add(c, i, 8);
    assert_int_equal(read_all(c, 15, 100, &n), 25);
    assert_int_equal(changes_read(c, 14, 100, &b, &upto), -ENODATA);
    assert_int_equal(changes_read(c, 26, 100, &b, &upto), -ENODATA);
    assert_int_equal(b.len, 0);
    changes_free(c);
}

static void memory_is_bounded_in_bytes_too_and_the_ring_goes_round(void **state)
{
    struct changes *c = make(1000);
    struct buf b = {0};
    uint64_t oldest, upto;
    unsigned n;

    (void)state;
    for (uint64_t i = 1; i <= 500; i++) {
        add(c, i, 8 + (i * 131) % (KEY_LEN_MAX - 8));
        /* All changes from the oldest kept one on can be read. */
        for (oldest = 0; changes_read(c, oldest, 1 << 20, &b, &upto) == -ENODATA;)
            oldest++;
        assert_true(b.len <= BYTES);
        buf_clear(&b);
        assert_int_equal(read_all(c, oldest, 1 << 20, &n), i);
    }
    assert_true(oldest > 490);
    add(c, 501, KEY_LEN_MAX);
    assert_int_equal(read_all(c, 500, 1, &n), 501);
    buf_fini(&b);
    changes_free(c);
}

static void *add_one(void *arg)
{
    add(arg, 1, 8);
    return NULL;
}

static void *kick(void *arg)
{
    changes_kick(arg);
    return NULL;
}

static void waiting_ends_with_a_change_a_kick_or_its_time(void **state)
{
    struct changes *c = make(10);
    uint64_t start = clock_awake_us(); /* any speed: a lower bound */
    pthread_t t;

    (void)state;
    changes_await(c, 0, 20000);
    assert_true(clock_awake_us() >= start + 20000); /* any speed: likewise */
    assert_int_equal(pthread_create(&t, NULL, add_one, c), 0);
    changes_await(c, 0, UINT64_MAX);
    assert_int_equal(changes_latest(c), 1);
    pthread_join(t, NULL);
    changes_await(c, 0, UINT64_MAX); /* returns at once: change 1 is there already */
    assert_int_equal(pthread_create(&t, NULL, kick, c), 0);
    changes_await(c, 1, UINT64_MAX);
    pthread_join(t, NULL);
    changes_kick(c); /* ends the next wait */
    changes_await(c, UINT64_MAX, UINT64_MAX);
    changes_free(c);
}

static void a_lock_concerns_its_audience_and_watchers_without_a_slot(void **state)
{
    struct changes *c = make(16);
    struct lock_key room;
    struct span lock = lock_key_make(LOCK_TABLE_PREFIX, 7, &room);

    (void)state;
    changes_add(c, (struct change){.key = span_of("file", 4)});
    changes_add(c, (struct change){.key = lock, .audience = AUDIENCE_UNKNOWN});
    changes_add(c, (struct change){.key = lock, .audience = audience_of_slot(64)});
    assert_int_equal(changes_latest_of_files(c), 1);
    assert_int_equal(changes_latest_of_locks(c, 1), 2);
    assert_int_equal(changes_latest_of_locks(c, 64), 3);
    assert_int_equal(changes_latest_of_locks(c, 0), 3);
    changes_free(c);
}

/* Has the replica store a live marker, and returns whether its change is a deletion. */
static bool is_reported_as_deleted(struct rig *f, uint32_t mode)
{
    struct changes *c = f->r->opts.changes;
    struct message m = rig_message(f, MSG_ACCEPT, "d/");
    uint64_t latest = changes_latest(c);
    struct buf reported = {0};
    struct change change;
    struct got g = {0};
    struct cursor from;

    m.record.version = rig_ballot(f->now_us + latest);
    m.record.mode = mode;
    rig_send(f, &m, (struct span){0}, &g);
    assert_int_equal(g.a.kind, ANS_ACCEPTED);
    assert_int_equal(changes_read(c, latest, 1, &reported, &latest), 0);
    from = cursor_of(buf_span(&reported));
    assert_true(changes_next(&from, &change));
    got_fini(&g);
    buf_fini(&reported);
    return change.deleted;
}

static void a_soft_deleted_marker_is_reported_as_deleted(void **state)
{
    struct changes *c = make(10);
    struct rig *f;

    assert_int_equal(rig_setup(state), 0);
    f = *state;
    f->r->opts.changes = c;
    assert_false(is_reported_as_deleted(f, 0700));
    assert_true(is_reported_as_deleted(f, 0700 | MODE_SOFT_DELETED));
    rig_teardown(state);
    changes_free(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(changes_come_back_in_order_and_once),
        cmocka_unit_test(reading_from_a_forgotten_or_future_change_fails),
        cmocka_unit_test(memory_is_bounded_in_bytes_too_and_the_ring_goes_round),
        cmocka_unit_test(waiting_ends_with_a_change_a_kick_or_its_time),
        cmocka_unit_test(a_lock_concerns_its_audience_and_watchers_without_a_slot),
        cmocka_unit_test(a_soft_deleted_marker_is_reported_as_deleted),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
