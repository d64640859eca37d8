/* test_encoding.c - when clients choose deltas and excerpts, by what the nodes have responded. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "common/client/blocks/encoding.h"
#include "common/client/round/link_meter.h"
#include "node/replica/tables/read_time.h"
#include "tests/lib/unit/layouts.h"

#define N_NODES 3U
#define KEY span_str("k")
#define SSD_US 100U
#define SPINNING_US 10000U
/* The time of a block at these rates. */
#define MBIT_20_US 13000U
#define MBIT_100_US 2600U
#define MBIT_1000_US 262U
#define MBIT_10000_US 26U

static struct layout *layout;
static struct membership *membership;
static struct health *health;
static struct read_time disks[N_NODES];
static uint64_t now_us, distance_us;

static void respond(unsigned node, enum answer_kind kind, uint64_t link_us, uint64_t work_us)
{
    uint64_t sent_us = now_us;
    struct answer a = {.kind = kind};

    now_us += distance_us + link_us + work_us;
    extension_set(&a.ext, EXT_READ_TIME, read_time_report(&disks[node], now_us));
    extension_set(&a.ext, EXT_WORK_TIME, work_us);
    health_note_frame(health, node, &a);
    health_note_block_times(health, node, sent_us, now_us, &a, link_us > 0 ? BLOCK_LEN_MAX : 0);
    health_answered(health, node, now_us, now_us - sent_us, false, 1, 1);
}

static void greet(void)
{
    for (unsigned i = 0; i < 4 * N_NODES; i++) {
        health_note_remote(health, i % N_NODES, true);
        respond(i % N_NODES, ANS_HELLO, 0, 0);
    }
}

static int setup(void **state)
{
    (void)state;
    layout = test_layout((const char *[]){"a", "b", "c"}, N_NODES, 1, RING_FNV1A, N_NODES);
    assert_int_equal(membership_new(layout, &membership), 0);
    assert_int_equal(health_new(membership, &health), 0);
    for (unsigned i = 0; i < N_NODES; i++)
        read_time_init(&disks[i]);
    now_us = 1000000;
    distance_us = 1000;
    greet();
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    for (unsigned i = 0; i < N_NODES; i++)
        read_time_fini(&disks[i]);
    health_free(health);
    membership_free(membership);
    layout_free(layout);
    return 0;
}

/* Moves a few whole blocks in each direction. Each call also waits for a slow disk. */
static void move_blocks(uint64_t link_us)
{
    for (unsigned i = 0; i < 3 * N_NODES; i++) {
        respond(i % N_NODES, ANS_ACCEPTED, link_us, SPINNING_US);
        respond(i % N_NODES, ANS_BLOCKS, link_us, SPINNING_US);
    }
}

static void expand(unsigned node, unsigned n_blocks, uint64_t read_us)
{
    read_time_note(&disks[node], now_us, n_blocks, n_blocks * read_us);
    respond(node, ANS_ACCEPTED, 0, 0);
}

static void expand_on_all(unsigned n_blocks, uint64_t read_us)
{
    for (unsigned i = 0; i < N_NODES; i++)
        expand(i, n_blocks, read_us);
}

static enum delta_use choice(void)
{
    return encoding_for_write(health, KEY, now_us, 1);
}

static void assert_whole_blocks(void)
{
    assert_int_equal(choice(), DELTAS_NONE);
    assert_false(encoding_prefers_excerpt(health, KEY, now_us));
}

static void a_slow_link_gets_deltas_once_all_disks_have_proved_fast(void **state)
{
    (void)state;
    assert_whole_blocks();
    move_blocks(MBIT_100_US);
    assert_true(encoding_prefers_excerpt(health, KEY, now_us));
    for (unsigned i = 0; i < N_NODES; i++) {
        expand(i, READ_TIME_TRIAL_BLOCKS - 1, SSD_US);
        assert_int_equal(choice(), DELTAS_ON_TRIAL);
        expand(i, 1, SSD_US);
    }
    assert_int_equal(choice(), DELTAS_ALL);
    now_us += LINK_METER_PERIOD_US;
    greet(); /* the disks' times are stale, but deltas renew them */
    assert_int_equal(choice(), DELTAS_ALL);
}

static void a_commit_after_a_pause_goes_by_the_last_measurement(void **state)
{
    (void)state;
    move_blocks(MBIT_100_US);
    expand_on_all(64, SSD_US);
    now_us += UINT64_C(100) * LINK_METER_PERIOD_US;
    assert_int_equal(choice(), DELTAS_ALL);
    assert_false(encoding_prefers_excerpt(health, KEY, now_us)); /* a few blocks measure again */
    move_blocks(MBIT_10000_US);
    assert_whole_blocks();
    now_us += UINT64_C(100) * LINK_METER_PERIOD_US;
    assert_whole_blocks();
}

static void a_fast_link_gets_whole_blocks_despite_slow_calls(void **state)
{
    (void)state;
    respond(0, ANS_BLOCKS, MBIT_20_US, 0); /* it had to connect */
    assert_whole_blocks();
    move_blocks(MBIT_10000_US);
    move_blocks(MBIT_20_US);
    expand_on_all(64, 1);
    assert_whole_blocks();
}

/* Fetches so many blocks. Every other call finds the shaper's bucket full. */
static void fetch_with_bursts(unsigned n, uint64_t sustained_us)
{
    for (unsigned i = 0; i < n; i++)
        respond(i % N_NODES, ANS_BLOCKS, i % 2 == 0 ? 1 : 2 * sustained_us, SSD_US);
}

static void near_link(void)
{
    distance_us = 80;
    greet();
    expand_on_all(64, SSD_US);
}

static void a_shaped_link_counts_by_what_it_sustains(void **state)
{
    (void)state;
    near_link();
    fetch_with_bursts(200, MBIT_1000_US);
    assert_int_equal(choice(), DELTAS_ALL);
    assert_true(encoding_prefers_excerpt(health, KEY, now_us));
}

static void a_disk_may_take_longer_than_one_crossing_of_the_link(void **state)
{
    (void)state;
    near_link();
    fetch_with_bursts(200, MBIT_1000_US);
    expand_on_all(256, MBIT_1000_US * 3 / 2);
    assert_int_equal(choice(), DELTAS_ALL);
    expand_on_all(256, MBIT_1000_US * 3);
    assert_int_equal(choice(), DELTAS_NONE);
}

static void a_load_that_has_used_up_the_burst_shows_within_a_second(void **state)
{
    uint64_t began_us;

    (void)state;
    near_link();
    fetch_with_bursts(20000, 1);
    assert_whole_blocks();
    for (began_us = now_us; !encoding_prefers_excerpt(health, KEY, now_us);)
        fetch_with_bursts(2, MBIT_1000_US);
    assert_in_range(now_us - began_us, 1, 1000000);
}

static void one_stall_does_not_make_a_link_slow(void **state)
{
    (void)state;
    near_link();
    fetch_with_bursts(200, MBIT_10000_US);
    respond(0, ANS_BLOCKS, 1000000, 0);
    assert_whole_blocks();
}

static void on_a_fast_link_only_large_commits_to_fast_disks_get_deltas(void **state)
{
    (void)state;
    near_link();
    fetch_with_bursts(200, MBIT_10000_US);
    assert_whole_blocks();
    assert_int_equal(encoding_for_write(health, KEY, now_us, 64), DELTAS_ALL);
    expand(1, 256, SPINNING_US);
    assert_int_equal(encoding_for_write(health, KEY, now_us, 64), DELTAS_NONE);
}

static void calls_that_overlap_share_their_time(void **state)
{
    struct link_meter m = {0};

    (void)state;
    for (uint64_t i = 1; i <= 1000; i++) /* each has queued behind seven others */
        link_meter_note(&m, now_us + i * MBIT_10000_US, BLOCK_LEN_MAX, UINT64_C(8) * MBIT_10000_US);
    assert_in_range(link_meter_block_us(&m, now_us), MBIT_10000_US - 1, MBIT_10000_US + 1);
}

static void one_spinning_disk_stops_deltas_but_for_rare_trials(void **state)
{
    uint64_t began_us, reads_us = 0;

    (void)state;
    move_blocks(MBIT_100_US);
    expand_on_all(READ_TIME_TRIAL_BLOCKS, SSD_US);
    expand(1, 64, SPINNING_US);
    assert_int_equal(choice(), DELTAS_NONE);
    assert_true(encoding_prefers_excerpt(health, KEY, now_us));
    for (began_us = now_us; now_us < began_us + UINT64_C(600000000); move_blocks(MBIT_100_US)) {
        assert_int_not_equal(choice(), DELTAS_ALL);
        if (choice() == DELTAS_ON_TRIAL) {
            expand(1, READ_TIME_TRIAL_BLOCKS, SPINNING_US);
            reads_us += (uint64_t)READ_TIME_TRIAL_BLOCKS * SPINNING_US;
        }
    }
    assert_in_range(reads_us, 1, (now_us - began_us) / 100);
}

static void trials_notice_that_a_disk_was_slow_only_for_a_moment(void **state)
{
    uint64_t began_us = now_us;

    (void)state;
    move_blocks(MBIT_100_US);
    expand_on_all(READ_TIME_TRIAL_BLOCKS, SPINNING_US);
    for (; choice() != DELTAS_ALL; move_blocks(MBIT_100_US)) {
        assert_true(now_us < began_us + 10000000);
        if (choice() == DELTAS_ON_TRIAL)
            expand_on_all(READ_TIME_TRIAL_BLOCKS, SSD_US);
    }
}

static void a_link_that_is_slower_than_a_spinning_disk_gets_deltas(void **state)
{
    (void)state;
    move_blocks(MBIT_20_US);
    expand_on_all(64, SPINNING_US);
    assert_int_equal(choice(), DELTAS_ALL);
}

static void a_distant_link_gets_deltas_for_their_fewer_rounds_but_no_excerpts(void **state)
{
    (void)state;
    distance_us = 20000;
    for (unsigned i = 0; i < 3; i++, now_us += 1000000)
        greet();
    move_blocks(MBIT_10000_US);
    expand_on_all(64, SSD_US);
    assert_int_equal(choice(), DELTAS_ALL);
    assert_false(encoding_prefers_excerpt(health, KEY, now_us));
}

static void local_replicas_get_whole_blocks(void **state)
{
    (void)state;
    move_blocks(MBIT_20_US);
    expand_on_all(64, SSD_US);
    health_note_remote(health, 0, false);
    assert_int_equal(choice(), DELTAS_ALL);
    assert_false(encoding_prefers_excerpt(health, KEY, now_us));
    health_note_remote(health, 1, false);
    assert_whole_blocks();
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_slow_link_gets_deltas_once_all_disks_have_proved_fast),
        TEST(a_commit_after_a_pause_goes_by_the_last_measurement),
        TEST(a_fast_link_gets_whole_blocks_despite_slow_calls),
        TEST(a_shaped_link_counts_by_what_it_sustains),
        TEST(a_disk_may_take_longer_than_one_crossing_of_the_link),
        TEST(a_load_that_has_used_up_the_burst_shows_within_a_second),
        TEST(one_stall_does_not_make_a_link_slow),
        TEST(on_a_fast_link_only_large_commits_to_fast_disks_get_deltas),
        TEST(calls_that_overlap_share_their_time),
        TEST(one_spinning_disk_stops_deltas_but_for_rare_trials),
        TEST(trials_notice_that_a_disk_was_slow_only_for_a_moment),
        TEST(a_link_that_is_slower_than_a_spinning_disk_gets_deltas),
        TEST(a_distant_link_gets_deltas_for_their_fewer_rounds_but_no_excerpts),
        TEST(local_replicas_get_whole_blocks),
    };

    return cmocka_run_group_tests_name("encoding", tests, NULL, NULL);
}
