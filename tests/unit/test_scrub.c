/* test_scrub.c - the pace of the thread that reads the whole store. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>

#include "node/repair/scrub.h"
#include "tests/lib/replica_rig.h"

#define PAUSE_US 50000u /* per MiB; at first a store is taken to have 2^20 of them */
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

static uint64_t old_counter(void *arg)
{
    (void)arg;
    return 0;
}

static void on_tombstone(void *arg, struct span key, struct ballot version)
{
    (void)arg, (void)key, (void)version;
}

static bool before_step(void *arg)
{
    struct steps *steps = arg;
    struct clock *clock = clock_real();

    pthread_mutex_lock(&steps->lock);
    if (steps->n < 2)
        steps->at_us[steps->n++] = clock->mono_us(clock);
    pthread_cond_signal(&steps->more);
    pthread_mutex_unlock(&steps->lock);
    return true;
}

static void the_pause_after_a_large_value_is_as_long_as_for_small_ones_of_that_size(void **state)
{
    struct rig *f = *state;
    struct steps steps = {.lock = PTHREAD_MUTEX_INITIALIZER, .more = PTHREAD_COND_INITIALIZER};
    struct scrub_opts opts = {.replica = f->r,
                              .clock = &f->clock,
                              .period_us = (uint64_t)PAUSE_US << 20,
                              .on_indexed = on_indexed,
                              .old_counter = old_counter,
                              .on_tombstone = on_tombstone,
                              .has_room = before_step,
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
                              .old_counter = old_counter,
                              .on_tombstone = on_tombstone,
                              .has_room = before_step,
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

static uint64_t any_counter(void *arg)
{
    (void)arg;
    return UINT64_MAX;
}

static void note_tombstone(void *arg, struct span key, struct ballot version)
{
    struct steps *found = arg;

    (void)key, (void)version;
    pthread_mutex_lock(&found->lock);
    found->n++;
    pthread_cond_signal(&found->more);
    pthread_mutex_unlock(&found->lock);
}

static bool always(void *arg)
{
    (void)arg;
    return true;
}

/* A pass takes a week, and listings walk over each tombstone that is left. */
static void old_tombstones_are_found_long_before_the_next_pass(void **state)
{
    struct rig *f = *state;
    struct steps found = {.lock = PTHREAD_MUTEX_INITIALIZER, .more = PTHREAD_COND_INITIALIZER};
    struct scrub_opts opts = {.replica = f->r,
                              .clock = clock_real(),
                              .period_us = 7 * 86400 * 1000000ull,
                              .sweep_us = 1000,
                              .on_indexed = on_indexed,
                              .old_counter = any_counter,
                              .on_tombstone = note_tombstone,
                              .has_room = always,
                              .arg = &found};
    struct timespec limit = clock_after_us(60 * 1000000ull);
    struct got g = {0};
    struct scrub *s;
    unsigned n = 0;
    char key[12];

    assert_int_equal(scrub_new(&opts, &s), 0);
    while (progress_of(s).n_passes == 0)
        (void)poll(NULL, 0, 1);
    do { /* the first replica of a key looks after its tombstone */
        snprintf(key, sizeof key, "%u", n++);
    } while (ring_replicas(f->cfg->ring, span_str(key))[0] != 0);
    assert_int_equal(rig_accept_tombstone(f, key, 10, &g), ANS_ACCEPTED);
    pthread_mutex_lock(&found.lock);
    while (found.n == 0 &&
           pthread_cond_clockwait(&found.more, &found.lock, CLOCK_MONOTONIC, &limit) == 0)
        ;
    assert_true(found.n > 0);
    pthread_mutex_unlock(&found.lock);
    assert_int_equal(progress_of(s).n_passes, 1);
    scrub_stop(s);
    scrub_free(s);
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
        cmocka_unit_test_setup_teardown(old_tombstones_are_found_long_before_the_next_pass,
                                        rig_setup, rig_teardown),
    };

    return cmocka_run_group_tests_name("scrub", tests, NULL, NULL);
}
