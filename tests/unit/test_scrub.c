/* test_scrub.c - the pace of the thread that reads the whole store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>

#include "node/upkeep/scrub.h"
#include "tests/lib/replica_rig.h"

#define PAUSE_US 50000u /* per MiB; at first a store is taken to have 2^20 of them */
#define SLOW_STEP_US 5000u
#define LARGE_MIB 4u
#define SHORT_US 1000000u /* a period that a test can wait for */

/* When the first two steps of a pass began. */
struct steps {
    pthread_mutex_t lock;
    pthread_cond_t more;
    unsigned n;
    uint64_t at_us[2];
};

static void on_indexed(void *arg)
{
    (void)arg;
}

static void on_tombstone(void *arg, struct span key, const struct record *rec)
{
    (void)arg, (void)key, (void)rec;
}

static uint64_t before_step(void *arg)
{
    struct steps *steps = arg;
    struct clock *clock = clock_real();

    pthread_mutex_lock(&steps->lock);
    if (steps->n < 2)
        steps->at_us[steps->n++] = clock->mono_us(clock);
    pthread_cond_signal(&steps->more);
    pthread_mutex_unlock(&steps->lock);
    return 0;
}

static void the_pause_after_a_large_value_is_as_long_as_for_small_ones_of_that_size(void **state)
{
    struct rig *f = *state;
    struct steps steps = {.lock = PTHREAD_MUTEX_INITIALIZER, .more = PTHREAD_COND_INITIALIZER};
    struct scrub_opts opts = {.replica = f->r,
                              .clock = &f->clock,
                              .period_us = (uint64_t)PAUSE_US << 20,
                              .on_indexed = on_indexed,
                              .old_counter = before_step,
                              .on_tombstone = on_tombstone,
                              .arg = &steps};
    struct span value = rig_pattern(LARGE_MIB << 20);
    struct got g = {0};
    struct scrub *s;

    assert_int_equal(rig_accept_in_pieces(f, "a", 10, value, 1 << 20, &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_value(f, "b", 10, "small", &g), ANS_ACCEPTED);
    assert_int_equal(scrub_new(&opts, &s), 0);
    pthread_mutex_lock(&steps.lock);
    while (steps.n < 2)
        pthread_cond_wait(&steps.more, &steps.lock);
    pthread_mutex_unlock(&steps.lock);
    assert_true(steps.at_us[1] - steps.at_us[0] >= LARGE_MIB * PAUSE_US);
    scrub_stop(s);
    scrub_free(s);
    rig_span_free(value);
    got_fini(&g);
}

static struct scrub_progress progress_of(struct scrub *s)
{
    struct scrub_progress p;

    scrub_get_progress(s, &p);
    return p;
}

/* The first pass found an empty store, which says nothing about the size of the next one. */
static void large_values_in_a_store_that_was_empty_do_not_stop_the_scrub(void **state)
{
    struct rig *f = *state;
    struct steps steps = {.lock = PTHREAD_MUTEX_INITIALIZER, .more = PTHREAD_COND_INITIALIZER};
    struct scrub_opts opts = {.replica = f->r,
                              .clock = clock_real(),
                              .period_us = SHORT_US,
                              .on_indexed = on_indexed,
                              .old_counter = before_step,
                              .on_tombstone = on_tombstone,
                              .arg = &steps};
    struct span value = rig_pattern(LARGE_MIB << 20);
    uint64_t n_passes, end_us;
    struct got g = {0};
    struct scrub *s;

    assert_int_equal(scrub_new(&opts, &s), 0);
    while (progress_of(s).n_passes == 0)
        (void)poll(NULL, 0, 1);
    for (char key[] = "a"; key[0] < 'a' + 16; key[0]++)
        assert_int_equal(rig_accept_in_pieces(f, key, 10, value, 1 << 20, &g), ANS_ACCEPTED);
    while (progress_of(s).n_bytes == 0)
        (void)poll(NULL, 0, 1);
    n_passes = progress_of(s).n_passes;
    /* A stalled scrub would pause for a whole period after each of the 64 MiB. */
    end_us = opts.clock->mono_us(opts.clock) + (uint64_t)SHORT_US * 30;
    while (progress_of(s).n_passes == n_passes && opts.clock->mono_us(opts.clock) < end_us)
        (void)poll(NULL, 0, 1);
    assert_true(progress_of(s).n_passes > n_passes);
    scrub_stop(s);
    scrub_free(s);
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
    struct steps steps = {.lock = PTHREAD_MUTEX_INITIALIZER, .more = PTHREAD_COND_INITIALIZER};
    struct clock clock = *clock_real();
    struct scrub_opts opts = {.replica = f->r,
                              .clock = &clock,
                              .period_us = (uint64_t)SLOW_STEP_US << 20,
                              .on_indexed = on_indexed,
                              .old_counter = before_step,
                              .on_tombstone = on_tombstone,
                              .arg = &steps};
    struct span value = rig_pattern(1 << 20);
    struct got g = {0};
    struct scrub *s;

    clock.mono_us = slow_mono_us;
    assert_int_equal(rig_accept_in_pieces(f, "a", 10, value, 1 << 20, &g), ANS_ACCEPTED);
    assert_int_equal(rig_accept_value(f, "b", 10, "small", &g), ANS_ACCEPTED);
    assert_int_equal(scrub_new(&opts, &s), 0);
    pthread_mutex_lock(&steps.lock);
    while (steps.n < 2)
        pthread_cond_wait(&steps.more, &steps.lock);
    pthread_mutex_unlock(&steps.lock);
    assert_true(steps.at_us[1] - steps.at_us[0] >= 40 * (uint64_t)SLOW_STEP_US);
    scrub_stop(s);
    scrub_free(s);
    rig_span_free(value);
    got_fini(&g);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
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
