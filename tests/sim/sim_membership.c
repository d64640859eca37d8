/*
 * sim_membership.c - random membership changes amid random faults. Every key stays linearizable,
 * each epoch has one layout, every change ends, former owners erase their keys, and replicas
 * converge. With a good network, no operation fails and keys at rest keep their ETags.
 *
 * KVFS_SIM_SEED and KVFS_SIM_COUNT select the schedules. Trees, listings, renames and locks meet
 * changes in their own programs.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "tests/lib/sim/schedule.h"

#define FAILURES_MAX 20u
#define ENOUGH_FOR_ALL 1000u /* so many schedules contain every kind of event */

static uint32_t page_limit; /* of KEYS, so that a few keys take several pages; 0: the product's */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(message_encode) __real_message_encode, __wrap_message_encode;

void __wrap_message_encode(struct buf *out, const struct message *m)
{
    struct message paged = *m;

    if (m->kind == MSG_KEYS && page_limit > 0)
        paged.limit = page_limit;
    __real_message_encode(out, &paged);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static struct schedule draw(uint64_t seed)
{
    static const unsigned least_factors[] = {1, 1, 2, 3, 3, 3, 3, 5};
    static const enum schedule_shape shapes[] = {SHAPE_ANY, SHAPE_ANY, SHAPE_LATE, SHAPE_DROPS};
    struct schedule sc = {.seed = seed, .repair = true};
    struct rng rng = {~seed};

    sc.least_factor = least_factors[rng_below(&rng, 8)];
    sc.replication_factor = sc.least_factor;
    if (rng_chance(&rng, 400))
        sc.replication_factor = (unsigned)rng_between(&rng, sc.least_factor, 5);
    sc.n_nodes = sc.replication_factor + rng_chance(&rng, 300);
    sc.dead_node = sc.least_factor >= 3 && rng_chance(&rng, 250);
    sc.quiet = rng_chance(&rng, 150);
    sc.shape = sc.quiet ? SHAPE_ANY : shapes[rng_below(&rng, 4)];
    sc.faults = sc.shape == SHAPE_ANY ? CHAOS_ALL : CHAOS_ALL & (unsigned)rng_next(&rng);
    sc.everysec = rng_chance(&rng, 300);
    sc.padding = rng_chance(&rng, 30) ? INLINE_VALUE_MAX + 1 : 0;
    page_limit = (uint32_t)rng_below(&rng, 4);
    return sc;
}

static void add(struct schedule_result *sum, const struct schedule_result *r)
{
    sum->steps.n_finished += r->steps.n_finished;
    sum->steps.n_aborted += r->steps.n_aborted;
    sum->steps.n_overlapped += r->steps.n_overlapped;
    sum->steps.n_skips += r->steps.n_skips;
    sum->n_outcomes[HISTORY_OK] += r->n_outcomes[HISTORY_OK];
    sum->n_while_moving += r->n_while_moving;
    sum->n_wiped += r->n_wiped;
    sum->n_power_lost += r->n_power_lost;
    sum->n_damaged += r->n_damaged;
    sum->repaired.n_dropped += r->repaired.n_dropped;
}

static void report(const struct schedule_result *sum, unsigned count)
{
    const struct {
        uint64_t n;
        const char *what;
    } events[] = {
        {sum->steps.n_finished, "changes finished"},
        {sum->steps.n_aborted, "changes aborted"},
        {sum->steps.n_overlapped, "changes begun during a cleanup"},
        {sum->steps.n_skips, "adoptions that skipped epochs"},
        {sum->n_outcomes[HISTORY_OK], "writes acknowledged"},
        {sum->n_while_moving, "operations completed while keys moved"},
        {sum->n_wiped, "disks lost"},
        {sum->n_power_lost, "power losses"},
        {sum->n_damaged, "bits flipped"},
        {sum->repaired.n_dropped, "tombstones dropped"},
    };

    print_message("%9u schedules\n", count);
    for (size_t i = 0; i < sizeof events / sizeof events[0]; i++) {
        print_message("%9" PRIu64 " %s\n", events[i].n, events[i].what);
        assert_true(events[i].n > 0 || count < ENOUGH_FOR_ALL);
    }
}

static char running[48];

/* A failed assertion or a time limit would otherwise hide how far the run came. */
static void on_fatal_signal(int signo)
{
    (void)!write(STDERR_FILENO, running, strlen(running));
    _exit(128 + signo);
}

static void random_changes_pass_all_checks(void **state)
{
    struct schedule_result sum = {0}, r;
    unsigned count = 0, n_failed = 0;

    (void)state;
    (void)signal(SIGABRT, on_fatal_signal);
    (void)signal(SIGTERM, on_fatal_signal);
    while (count < schedule_count(400) && n_failed < FAILURES_MAX) {
        struct schedule sc = draw(schedule_first_seed(1) + count++);

        (void)snprintf(running, sizeof running, "ended in seed %" PRIu64 "\n", sc.seed);
        schedule_run(&sc, stderr, &r);
        n_failed += !r.good;
        add(&sum, &r);
    }
    report(&sum, count);
    assert_int_equal(n_failed, 0);
}

static void a_seed_repeats_its_schedule(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 5; seed++) {
        struct schedule sc = draw(seed);
        struct schedule_result once, again;

        schedule_run(&sc, stderr, &once);
        schedule_run(&sc, stderr, &again);
        assert_int_equal(once.trace, again.trace);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_changes_pass_all_checks),
        cmocka_unit_test(a_seed_repeats_its_schedule),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
