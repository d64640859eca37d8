/*
 * sim_one_round.c - one-round writes are linearizable. Other simulations have them too, but few:
 * these schedules have the short pauses and mild faults in which reservations get used.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tests/lib/sim/schedule.h"

#define WITH_RESERVATIONS 2U /* a bit of the sim's seed */
#define FEWEST_SCHEDULES 30U
#define LINGER_US 20000U

static void run_schedule(uint64_t seed, bool faulty, struct reservation_counts *counts)
{
    unsigned n_nodes = seed % 4 == 0 ? 5 : 3, n_broken;
    struct sim_opts sim_opts = {.seed = seed * 4 + WITH_RESERVATIONS,
                                .n_nodes = n_nodes,
                                .replication_factor = n_nodes,
                                .net = {.delay_us = 300, .linger_us = LINGER_US},
                                .clocks_apart_us = 1000};
    struct workload_opts workload_opts = {.n_clients = 2,
                                          .n_actors = 2 + seed % 2,
                                          .n_keys = 1,
                                          .n_ops = 12,
                                          .kinds = WORKLOAD_ALL_KINDS,
                                          .timeout_ms = 1000,
                                          .think_us = seed % 3 * 5000,
                                          .padding = seed % 31 == 0 ? INLINE_VALUE_MAX : 0};
    struct chaos chaos = {.faults = CHAOS_WITHOUT_LOSS & ~CHAOS_KILL_CLIENT,
                          .gap_us = 20000,
                          .length_us = 10000,
                          .only_node = CHAOS_ANY_NODE};
    struct workload w;
    struct sim *s;

    if (faulty) {
        sim_opts.net.lose = 20;
        sim_opts.net.duplicate = sim_opts.net.linger = sim_opts.net.straggle = 100;
    }
    assert_int_equal(sim_new(&sim_opts, &s), 0);
    workload_start(&w, s, &workload_opts);
    chaos.sim = s;
    if (faulty)
        chaos_start(&chaos);
    workload_finish(&w);
    chaos_end(&chaos);
    sim_run(s, LINGER_US);
    workload_read_all(&w);
    if (!faulty && w.n_outcomes[HISTORY_NONE] + w.n_outcomes[HISTORY_UNKNOWN] > 0)
        workload_complain(&w, "a write failed without any fault");
    if (!workload_judge(&w, stderr, &n_broken))
        fail_msg("repeat it with KVFS_SIM_SEED=%" PRIu64 " KVFS_SIM_COUNT=1", seed);
    for (unsigned i = 0; i < s->n_clients; i++)
        *counts = reservations_count(s->clients[i]->reservations, *counts);
    sim_free(s);
    workload_fini(&w);
}

static void run_batch(bool faulty, unsigned usual)
{
    unsigned count = schedule_count(usual);
    struct reservation_counts n = {0};

    for (unsigned i = 0; i < count; i++)
        run_schedule(schedule_first_seed(1) + i, faulty, &n);
    print_message("%u schedules; in one round: %" PRIu64 " after a write, %" PRIu64
                  " after a read; %" PRIu64 " attempts refused\n",
                  count, n.n_stepped, n.n_prepared, n.n_refused);
    if (count >= FEWEST_SCHEDULES)
        assert_true(n.n_stepped > count && n.n_prepared > count / 10 && n.n_refused > count);
}

static void linearizable_under_faults(void **state)
{
    (void)state;
    run_batch(true, 5000);
}

static void without_faults_no_write_fails(void **state)
{
    (void)state;
    run_batch(false, 1000);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(linearizable_under_faults),
        cmocka_unit_test(without_faults_no_write_fails),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
