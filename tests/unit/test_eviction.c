/* test_eviction.c - what a replica on a small disk promises for its trash, and what it erases. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "common/base/minmax.h"
#include "common/proto/key_class.h"
#include "common/proto/removal.h"
#include "node/replica/eviction.h"
#include "node/store/feature.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/stored_files.h"

#define HOUR_US UINT64_C(3600000000)
#define NOW_US (1000 * HOUR_US)
#define DISK_LEN (UINT64_C(100) << 20)

static const struct store_ops *memory_ops;
static struct store_ops small_ops;
static uint64_t foreign_len; /* what other programs take of the disk */

static int small_stats(struct store *s, struct store_stats *out)
{
    int err = memory_ops->stats(s, out);

    out->disk_total = DISK_LEN;
    out->disk_free = out->disk_room = DISK_LEN - min_u64(out->n_bytes + foreign_len, DISK_LEN);
    return err;
}

static int setup(void **state)
{
    struct trash_policy policy = TRASH_POLICY_OF_NEW;
    struct rig *f;

    rig_setup(state);
    f = *state;
    f->now_us = NOW_US;
    f->tick = 1;
    memory_ops = f->store->ops;
    small_ops = *memory_ops;
    small_ops.stats = small_stats;
    small_ops.kind = "rocksdb"; /* whose trash may fill it */
    f->store->ops = &small_ops;
    foreign_len = 0;
    assert_int_equal(feature_use(f->store, FEATURE_TRASH), 0);
    return retention_install(replica_retention(f->r), &policy);
}

/* Names are in the opposite order of their numbers. */
static struct block_ref add_entry(struct rig *f, unsigned number, uint64_t time_us)
{
    struct block_ref root = stored_file_make(f->store);
    struct buf key = {0};
    char name[16];

    (void)snprintf(name, sizeof(name), "%u", 999 - number);
    key_of_trash(&key, (struct trash_place){span_str(name), .stamp = stamp_make(time_us, 0)});
    stored_file_put(f->store, buf_span(&key), root);
    buf_fini(&key);
    return root;
}

static struct eviction *settle(struct rig *f)
{
    struct eviction *e = replica_eviction(f->r);
    int result;

    f->now_us += 10000000;
    while ((result = eviction_step(e, f->now_us, 0, &(struct bg_step){0})) == BG_WORKING)
        continue;
    assert_int_equal(result, BG_IDLE);
    return e;
}

static uint64_t room(struct rig *f)
{
    struct store_stats stats = {0};

    assert_int_equal(small_stats(f->store, &stats), 0);
    return stats.disk_room;
}

static void a_sample_promises_most_of_what_no_live_file_shares(void **state)
{
    struct rig *f = *state;

    for (unsigned i = 0; i < 36; i++) {
        struct block_ref root = add_entry(f, i, NOW_US - HOUR_US);

        if (i % 3 == 0)
            stored_file_link(f->store, 0, (char[]){(char)('A' + i), 0}, root);
    }
    rig_restart(f);
    assert_in_range(eviction_gain(settle(f)), 21 * STORED_FILE_LEN, 24 * STORED_FILE_LEN + 20000);
}

static void a_shortage_erases_only_the_oldest_although_their_blocks_linger(void **state)
{
    struct rig *f = *state;

    for (unsigned i = 1; i <= 16; i++)
        add_entry(f, i, NOW_US - i * HOUR_US);
    rig_restart(f);
    assert_int_equal(eviction_n_entries(settle(f)), 16);
    foreign_len = room(f) - DISK_LEN / 11;
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(eviction_n_entries(settle(f)), 14);
    assert_true(room(f) < DISK_LEN / 10);
    rig_restart(f);
    assert_in_range(retention_horizon_us(replica_retention(f->r)), NOW_US - 15 * HOUR_US,
                    NOW_US - 14 * HOUR_US);
}

static void a_write_gets_the_room_even_of_entries_from_the_future(void **state)
{
    struct rig *f = *state;
    struct got g = {0};

    add_entry(f, 1, NOW_US + HOUR_US);
    rig_restart(f);
    foreign_len = room(f);
    assert_int_equal(eviction_n_entries(settle(f)), 1);
    f->now_us += 1000000;
    assert_int_equal(rig_accept_value(f, "key", f->now_us, "value", &g), ANS_ACCEPTED);
    assert_true(room(f) > STORED_FILE_LEN / 2);
    assert_true(retention_horizon_us(replica_retention(f->r)) < NOW_US);
    got_fini(&g);
}

static uint64_t an_hour_after_1970(struct clock *c)
{
    (void)c;
    return HOUR_US;
}

/* Most clocks are in 1970, and then this node's joins them, between two steps of its task. */
static void a_jump_of_the_wall_clock_does_not_date_a_shortage(void **state)
{
    struct rig *f = *state;
    struct retention_report report;
    struct got g = {0};

    add_entry(f, 1, HOUR_US / 2);
    rig_restart(f);
    f->now_us += 10000000;
    while (eviction_step(replica_eviction(f->r), HOUR_US, 0, &(struct bg_step){0}) == BG_WORKING)
        continue;
    foreign_len = room(f);
    f->clock.wall_us = an_hour_after_1970;
    f->now_us += 1000000;
    assert_int_equal(rig_accept_value(f, "key", 1, "value", &g), ANS_ACCEPTED);
    assert_int_equal(retention_report(replica_retention(f->r), &report), 0);
    assert_in_range(report.shortened_us, HOUR_US, 2 * HOUR_US);
    buf_fini(&report.rules);
    got_fini(&g);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_sample_promises_most_of_what_no_live_file_shares, setup,
                                        rig_teardown),
        cmocka_unit_test_setup_teardown(
            a_shortage_erases_only_the_oldest_although_their_blocks_linger, setup, rig_teardown),
        cmocka_unit_test_setup_teardown(a_write_gets_the_room_even_of_entries_from_the_future,
                                        setup, rig_teardown),
        cmocka_unit_test_setup_teardown(a_jump_of_the_wall_clock_does_not_date_a_shortage, setup,
                                        rig_teardown),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
