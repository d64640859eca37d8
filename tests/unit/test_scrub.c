/* test_scrub.c - the pace of the task that reads the whole store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <stdio.h>

#include "node/upkeep/scrub.h"
#include "tests/lib/unit/replica_rig.h"

#define PAUSE_US 50000u /* per MiB; at first a store is taken to have 2^20 of them */
#define SLOW_STEP_US 5000u
#define LARGE_MIB 4u
#define SHORT_US 1000000u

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

int main(void)
{
    const struct CMUnitTest tests[] = {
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
    };

    return cmocka_run_group_tests_name("scrub", tests, NULL, NULL);
}
