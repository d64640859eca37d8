/* test_scrub.c - the pace and progress of the task that reads the whole store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#include "common/host/budgets.h"
#include "node/upkeep/scrub.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/stored_files.h"

#define PAUSE_US 50000u /* per MiB; at first a store is taken to have 2^20 of them */
#define SLOW_STEP_US 5000u
#define LARGE_MIB 4u
#define SHORT_US 1000000u
#define STEPS_MAX 1000u
#define N_SNAPSHOTS 31u

static void on_indexed(void *arg)
{
    (void)arg;
}

static void on_tombstone(void *arg, struct span key, const struct record *rec)
{
    (void)arg, (void)key, (void)rec;
}

static uint64_t no_old_counter(void *arg)
{
    (void)arg;
    return 0;
}

/* Takes the first step, which counts the digests. */
static void begin(struct scrub *s, struct rig *f, struct clock *clock, uint64_t period_us)
{
    *s = (struct scrub){.opts = {.replica = f->r,
                                 .clock = clock,
                                 .period_us = period_us,
                                 .store = f->store,
                                 .on_indexed = on_indexed,
                                 .old_counter = no_old_counter,
                                 .on_tombstone = on_tombstone}};
    scrub_load(s);
    assert_int_equal(scrub_step(s, &(struct bg_step){0}), BG_WORKING);
}

static uint64_t pause_after_step(struct scrub *s)
{
    struct bg_step step = {0};

    assert_true(scrub_step(s, &step) >= 0);
    return step.pause_us;
}

static void the_pause_after_a_large_value_is_as_long_as_for_small_ones_of_that_size(void **state)
{
    struct rig *f = *state;
    struct span value = rig_pattern(LARGE_MIB << 20);
    struct got g = {0};
    struct scrub s;

    assert_int_equal(rig_accept_in_pieces(f, "a", 10, value, 1 << 20, &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_value(f, "b", 10, "small", &g), ANS_ACCEPTED);
    begin(&s, f, &f->clock, (uint64_t)PAUSE_US << 20);
    assert_true(pause_after_step(&s) >= LARGE_MIB * PAUSE_US);
    scrub_fini(&s);
    rig_span_free(value);
    got_fini(&g);
}

/* The first pass found an empty store, which says nothing about the size of the next one. */
static void large_values_in_a_store_that_was_empty_do_not_stop_the_scrub(void **state)
{
    struct rig *f = *state;
    struct span value = rig_pattern(LARGE_MIB << 20);
    uint64_t paused_us = 0;
    struct got g = {0};
    struct scrub s;

    begin(&s, f, &f->clock, SHORT_US);
    (void)pause_after_step(&s);
    assert_int_equal(scrub_progress(&s).n_passes, 1);
    for (char key[] = "a"; key[0] < 'a' + 16; key[0]++)
        assert_int_equal(rig_accept_in_pieces(f, key, 10, value, 1 << 20, &g), ANS_ACCEPTED);
    while (scrub_progress(&s).n_passes == 1)
        paused_us += pause_after_step(&s);
    /* A stalled scrub would pause for a whole period after each of the 16 values. */
    assert_true(paused_us < 3 * SHORT_US);
    assert_int_equal(scrub_progress(&s).n_keys, 16);
    scrub_fini(&s);
    rig_span_free(value);
    got_fini(&g);
}

/* Each reading is later by this much, so a step seems to take as long. */
static uint64_t slow_mono_us(struct clock *clock)
{
    static _Atomic uint64_t now_us;

    (void)clock;
    now_us += SLOW_STEP_US;
    return now_us;
}

static void the_first_pass_takes_a_small_part_of_the_time_even_if_its_bytes_are_slow(void **state)
{
    struct rig *f = *state;
    struct clock clock = *clock_real();
    struct span value = rig_pattern(1 << 20);
    struct got g = {0};
    struct scrub s;

    clock.mono_us = slow_mono_us;
    assert_int_equal(rig_accept_in_pieces(f, "a", 10, value, 1 << 20, &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_value(f, "b", 10, "small", &g), ANS_ACCEPTED);
    begin(&s, f, &clock, (uint64_t)SLOW_STEP_US << 20);
    assert_true(pause_after_step(&s) >= 40 * (uint64_t)SLOW_STEP_US);
    scrub_fini(&s);
    rig_span_free(value);
    got_fini(&g);
}

static void put_values(struct rig *f, char n)
{
    struct span value = rig_pattern(1 << 20);
    struct got g = {0};

    for (char key[] = "a"; key[0] < 'a' + n; key[0]++)
        assert_int_equal(rig_accept_in_pieces(f, key, 10, value, 1 << 20, &g), ANS_ACCEPTED);
    rig_span_free(value);
    got_fini(&g);
}

static void a_pass_survives_stops_and_crashes_and_so_does_its_date(void **state)
{
    struct rig *f = *state;
    uint64_t last_us = 0;
    struct scrub s;

    put_values(f, 4);
    for (unsigned life = 0; life < 4; life++) {
        bool crashes = life % 2 == 1;

        begin(&s, f, &f->clock, SHORT_US);
        f->now_us += crashes ? SHORT_US : 0;
        (void)pause_after_step(&s);
        assert_int_equal(scrub_progress(&s).n_passes, life == 3);
        last_us = scrub_progress(&s).last_us;
        if (!crashes)
            scrub_save(&s);
        scrub_fini(&s);
    }
    begin(&s, f, &f->clock, SHORT_US);
    assert_true(last_us != 0 && scrub_progress(&s).last_us == last_us);
    scrub_fini(&s);
}

static void in_bursts_the_disk_rests_between_passes_also_after_a_restart(void **state)
{
    struct rig *f = *state;
    struct scrub s;

    put_values(f, 2);
    for (unsigned life = 0; life < 2; life++) {
        begin(&s, f, &f->clock, (uint64_t)PAUSE_US << 20);
        s.opts.in_bursts = true;
        if (life == 0)
            assert_int_equal(pause_after_step(&s), 0);
        assert_int_equal(pause_after_step(&s), s.opts.period_us);
        assert_int_equal(scrub_progress(&s).n_keys, life == 0 ? 2 : 0);
        scrub_fini(&s);
    }
}

static void finish_pass(struct scrub *s)
{
    uint64_t n_passes = scrub_progress(s).n_passes;

    for (unsigned n = 0; scrub_progress(s).n_passes == n_passes; n++) {
        assert_true(n < STEPS_MAX);
        (void)pause_after_step(s);
    }
}

static void a_pass_ends_although_a_new_snapshot_always_lies_ahead_also_across_restarts(void **state)
{
    struct rig *f = *state;
    struct block_ref root = stored_file_make(f->store);
    uint64_t n_keys = 0, n_passes = 0;
    struct scrub s;

    stored_file_link(f->store, 0, "a", root);
    stored_file_link(f->store, 1, "a", root);
    for (uint64_t night = 2; n_passes == 0; night++) {
        assert_true(night < 20);
        stored_file_link(f->store, night, "a", root);
        begin(&s, f, &f->clock, SHORT_US);
        (void)pause_after_step(&s);
        n_passes = scrub_progress(&s).n_passes;
        n_keys += scrub_progress(&s).n_keys;
        scrub_save(&s);
        scrub_fini(&s);
    }
    assert_int_equal(n_keys, 3); /* two snapshots, and the live key */
}

static void make_shared_file(struct rig *f)
{
    struct block_ref root = stored_file_make(f->store);

    for (uint64_t snapshot = 0; snapshot <= N_SNAPSHOTS; snapshot++)
        stored_file_link(f->store, snapshot, "a", root);
}

static void a_pass_reads_the_blocks_that_snapshots_share_once_and_the_next_pass_again(void **state)
{
    struct rig *f = *state;
    struct scrub s;

    make_shared_file(f);
    begin(&s, f, &f->clock, SHORT_US);
    for (uint64_t n = 1; n <= 2; n++) {
        finish_pass(&s);
        assert_int_equal(scrub_progress(&s).n_keys, n * (N_SNAPSHOTS + 1));
        assert_in_range(scrub_progress(&s).n_bytes, n * STORED_FILE_LEN,
                        n * STORED_FILE_LEN * 5 / 4);
    }
    scrub_fini(&s);
}

static void a_damaged_block_is_reported_for_each_key_that_shares_it(void **state)
{
    struct rig *f = *state;
    struct block bad = {.bytes = span_str("rotten")};
    struct scrub s;

    make_shared_file(f);
    assert_int_equal(f->store->ops->blocks_list(f->store, BLOCK_HOLE, &bad.ref, 1), 1);
    assert_int_equal(bad.ref.level, 0);
    assert_int_equal(f->store->ops->blocks_put(f->store, &bad, 1, true), 0);
    begin(&s, f, &f->clock, SHORT_US);
    finish_pass(&s);
    assert_int_equal(scrub_progress(&s).n_damaged, N_SNAPSHOTS + 1);
    scrub_fini(&s);
}

static void the_table_of_verified_blocks_keeps_its_budget_and_its_first_blocks(void **state)
{
    struct block_ref first = BLOCK_HOLE, last = BLOCK_HOLE;
    struct scrub_pass pass = {0};

    (void)state;
    memory_budgets_set_total(MEMORY_TOTAL_MIN);
    for (uint64_t n = 1; n <= memory_budget(MEMORY_SCRUB) / sizeof(struct id_slot); n++) {
        struct block_series series = block_series_of(n, 1);

        last = block_name(&series, 0, span_str("x"));
        first = n == 1 ? last : first;
        verified_add(&pass.verified, last);
    }
    assert_int_equal(pass.verified.runs.cap * sizeof(struct id_slot), memory_budget(MEMORY_SCRUB));
    assert_true(verified_has(&pass.verified, first));
    assert_false(verified_has(&pass.verified, last));
    scrub_pass_fini(&pass);
    memory_budgets_set_total(0);
}

/* As a camera does: it keeps a few recordings, and replaces them all many times in a period. */
static void a_pass_catches_up_with_keys_that_are_written_faster_than_its_pace(void **state)
{
    enum { N_KEPT = 4, EVERY_US = SHORT_US / 32 };
    struct rig *f = *state;
    struct span value = rig_pattern(1 << 20);
    uint64_t paused_us = 0, n_written = 0;
    struct got g = {0};
    struct scrub s;
    char key[32];

    begin(&s, f, &f->clock, SHORT_US);
    finish_pass(&s);
    while (scrub_progress(&s).n_passes == 1) {
        assert_true(paused_us < 2 * SHORT_US);
        for (; n_written < N_KEPT + paused_us / EVERY_US; n_written++) {
            (void)snprintf(key, sizeof(key), "%08u", (unsigned)n_written + N_KEPT);
            assert_int_equal(rig_accept_in_pieces(f, key, 10, value, 1 << 20, &g), ANS_ACCEPTED);
            (void)snprintf(key, sizeof(key), "%08u", (unsigned)n_written);
            assert_int_equal(rig_accept_tombstone(f, key, 20, &g), ANS_ACCEPTED);
        }
        paused_us += pause_after_step(&s);
    }
    scrub_fini(&s);
    rig_span_free(value);
    got_fini(&g);
}

/* The state that 0.8.0 stores in the middle of the key "a" of the first snapshot. */
static struct buf old_state(uint64_t first_us, uint64_t last_us, uint64_t size, uint64_t pass_bytes)
{
    struct buf state = {0};

    buf_u64(&state, first_us);
    buf_u64(&state, last_us);
    buf_u64(&state, size);
    buf_u64(&state, pass_bytes);
    buf_u64(&state, CHUNK_SIZE);
    buf_add(&state, "\0snap/0000000000000001/a", 24);
    return state;
}

static void a_pass_that_an_older_version_began_ignores_the_bound_of_an_earlier_one(void **state)
{
    struct rig *f = *state;
    struct block_ref root = stored_file_make(f->store);
    struct buf stored = {0}, old;
    struct scrub s;

    stored_file_link(f->store, 1, "a", root);
    begin(&s, f, &f->clock, SHORT_US);
    (void)pause_after_step(&s);
    scrub_save(&s);
    old = old_state(s.first_us, 0, 0, s.pass_bytes);
    assert_int_equal(f->store->ops->state_get(f->store, "scrub", &stored), 0);
    assert_true(span_eq(buf_span(&stored), buf_span(&old)));
    scrub_fini(&s);
    buf_fini(&old);

    stored_file_link(f->store, 2, "a", root);
    old = old_state(1, 2, STORED_FILE_LEN, CHUNK_SIZE);
    assert_int_equal(f->store->ops->state_put(f->store, "scrub", buf_span(&old)), 0);
    begin(&s, f, &f->clock, SHORT_US);
    finish_pass(&s);
    assert_int_equal(scrub_progress(&s).n_keys, 2);
    scrub_fini(&s);
    buf_fini(&old);
    buf_fini(&stored);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(
            a_pass_ends_although_a_new_snapshot_always_lies_ahead_also_across_restarts, rig_setup,
            rig_teardown),
        cmocka_unit_test_setup_teardown(
            a_pass_reads_the_blocks_that_snapshots_share_once_and_the_next_pass_again, rig_setup,
            rig_teardown),
        cmocka_unit_test_setup_teardown(
            a_damaged_block_is_reported_for_each_key_that_shares_it, rig_setup,
            rig_teardown),
        cmocka_unit_test_setup_teardown(
            a_pass_catches_up_with_keys_that_are_written_faster_than_its_pace, rig_setup,
            rig_teardown),
        cmocka_unit_test_setup_teardown(
            a_pass_that_an_older_version_began_ignores_the_bound_of_an_earlier_one, rig_setup,
            rig_teardown),
        cmocka_unit_test_setup_teardown(a_pass_survives_stops_and_crashes_and_so_does_its_date,
                                        rig_setup, rig_teardown),
        cmocka_unit_test_setup_teardown(
            in_bursts_the_disk_rests_between_passes_also_after_a_restart, rig_setup, rig_teardown),
        cmocka_unit_test_setup_teardown(
            the_pause_after_a_large_value_is_as_long_as_for_small_ones_of_that_size, rig_setup,
            rig_teardown),
        cmocka_unit_test_setup_teardown(
            large_values_in_a_store_that_was_empty_do_not_stop_the_scrub, rig_setup, rig_teardown),
        cmocka_unit_test_setup_teardown(
            the_first_pass_takes_a_small_part_of_the_time_even_if_its_bytes_are_slow, rig_setup,
            rig_teardown),
        cmocka_unit_test(the_table_of_verified_blocks_keeps_its_budget_and_its_first_blocks),
    };

    return cmocka_run_group_tests_name("scrub", tests, NULL, NULL);
}
