/*
 * sim_clocks.c - wall clocks step by up to a year, amid other faults. Keys stay linearizable. A
 * minority of wrong clocks dates no version in the future, and after a wrong majority the dates
 * return to the present.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "node/replica/era.h"
#include "tests/lib/sim/schedule.h"

#define SECOND_US UINT64_C(1000000)
#define YEAR_US (365 * 86400 * SECOND_US)
#define STEP_GAP_US 400000U
#define LEARN_US (2 * SECOND_US)       /* for all processes to hear all clocks */
#define RETURN_US (90 * SECOND_US)     /* for the nodes to begin a few eras */
#define DATE_ERROR_US (15 * SECOND_US) /* each crash may add a second */
#define PLANTED_SCHEDULES 10U

enum planted { NO_FAULT, OWN_CLOCK_IS_TRUSTED, NO_ERA_BEGINS };
enum wrong_clocks { WRONG_MINORITY, WRONG_MAJORITY };

static enum planted planted;

typeof(cluster_time_read) __real_cluster_time_read, __wrap_cluster_time_read;
typeof(era_follow_time) __real_era_follow_time, __wrap_era_follow_time;

struct time_reading __wrap_cluster_time_read(struct cluster_time *t, struct clock *own)
{
    struct time_reading r = __real_cluster_time_read(t, own);

    if (planted == OWN_CLOCK_IS_TRUSTED)
        r.now_us = own->wall_us(own);
    return r;
}

void __wrap_era_follow_time(struct replica *r, struct time_reading time)
{
    if (planted != NO_ERA_BEGINS)
        __real_era_follow_time(r, time);
}

struct run {
    struct sim *sim;
    uint64_t true_base; /* wall_base of a right clock */
    unsigned n_wrong;   /* the nodes below this number have wrong clocks, as have all clients */
    struct timer step;
};

static void set_node_clock(struct sim_node *n, uint64_t base)
{
    n->clock.wall_base = base;
    if (n->agent != NULL)
        n->agent->clock.wall_base = base;
}

static void on_step(struct timer *t)
{
    struct run *run = container_of(t, struct run, step);
    struct sim *s = run->sim;
    uint64_t base = run->true_base - YEAR_US / 2 + rng_below(&s->rng, YEAR_US * 3 / 2);
    unsigned who = (unsigned)rng_below(&s->rng, run->n_wrong + s->n_clients);

    if (who < run->n_wrong)
        set_node_clock(&s->nodes[who], base);
    else
        s->clients[who - run->n_wrong]->clock.wall_base = base;
    sim_timer_set(s, t, s->now_us + rng_below(&s->rng, STEP_GAP_US), NULL);
}

static bool is_current(const struct run *run, struct ballot version, uint64_t earliest_us)
{
    uint64_t time_us = ballot_time_us(version.counter);

    return time_us >= earliest_us && time_us <= run->true_base + run->sim->now_us + DATE_ERROR_US;
}

static void check_no_future_dates(const struct run *run, struct workload *w)
{
    for (unsigned key = 0; key < w->opts.n_keys; key++)
        for (unsigned i = 0; i < run->sim->opts.n_nodes; i++)
            if (!is_current(run, sim_disk_version(run->sim->nodes[i].disk, workload_key(w, key)),
                            0))
                workload_complain(w, "node %u has a version that is dated in the future", i);
}

/* The nodes' clocks are corrected; those of the clients stay wrong. */
static void check_dates_return(const struct run *run, struct workload *w)
{
    struct sim *s = run->sim;
    struct ballot newest = BALLOT_NONE;
    uint64_t began_us;

    for (unsigned i = 0; i < s->opts.n_nodes; i++)
        set_node_clock(&s->nodes[i], run->true_base);
    sim_run(s, RETURN_US);
    began_us = run->true_base + s->now_us;
    workload_begin(w, 0, HISTORY_SET);
    workload_finish(w);
    for (unsigned key = 0; key < w->opts.n_keys; key++)
        for (unsigned i = 0; i < s->opts.n_nodes; i++)
            newest = ballot_max(newest, sim_disk_version(s->nodes[i].disk, workload_key(w, key)));
    if (!is_current(run, newest, began_us - SECOND_US))
        workload_complain(w, "a write is misdated although the nodes' clocks are right again");
}

/* Returns true if all checks pass. Otherwise prints why to `out`. */
static bool run_schedule(uint64_t seed, enum wrong_clocks wrong, FILE *out)
{
    unsigned n_nodes = seed % 4 == 0 ? 5 : 3, n_broken;
    struct sim_opts sim_opts = {.seed = seed,
                                .n_nodes = n_nodes,
                                .replication_factor = 3,
                                .net = {.delay_us = 3000, .linger_us = 50000},
                                .clocks_apart_us = 1000,
                                .clients_probe_all = true,
                                .repair = true,
                                .scrub_us = 10 * SECOND_US,
                                .repair_timeout_ms = 1000};
    struct workload_opts workload_opts = {.n_clients = 3,
                                          .n_actors = 3,
                                          .n_keys = 2,
                                          .n_ops = 15,
                                          .kinds = WORKLOAD_ALL_KINDS,
                                          .timeout_ms = 1000,
                                          .think_us = SECOND_US};
    struct chaos chaos = {.faults = CHAOS_CRASH_NODE | CHAOS_FREEZE_NODE | CHAOS_FREEZE_CLIENT |
                                    CHAOS_CUT | CHAOS_CRASH_WRITING,
                          .gap_us = SECOND_US,
                          .length_us = 300000,
                          .only_node = CHAOS_ANY_NODE};
    struct run run = {.n_wrong = wrong == WRONG_MINORITY ? n_nodes / 2 : n_nodes};
    struct workload w;
    bool good;

    assert_int_equal(sim_new(&sim_opts, &run.sim), 0);
    run.true_base = run.sim->nodes[0].clock.wall_base;
    run.step.fire = on_step;
    workload_start(&w, run.sim, &workload_opts);
    sim_run(run.sim, LEARN_US);
    run.sim->net.lose = run.sim->net.duplicate = run.sim->net.linger = 20;
    chaos.sim = run.sim;
    chaos_start(&chaos);
    on_step(&run.step);
    workload_finish(&w);
    sim_timer_clear(run.sim, &run.step);
    chaos_end(&chaos);
    if (wrong == WRONG_MINORITY)
        check_no_future_dates(&run, &w);
    check_dates_return(&run, &w);
    workload_read_all(&w);
    good = workload_judge(&w, out, &n_broken);
    sim_free(run.sim);
    workload_fini(&w);
    return good;
}

static void run_batch(enum wrong_clocks wrong)
{
    planted = NO_FAULT;
    for (unsigned i = 0; i < schedule_count(200); i++) {
        uint64_t seed = schedule_first_seed(1) + i;

        if (!run_schedule(seed, wrong, stderr))
            fail_msg("repeat it with KVFS_SIM_SEED=%" PRIu64 " KVFS_SIM_COUNT=1", seed);
    }
}

static void assert_noticed(enum planted fault, enum wrong_clocks wrong)
{
    FILE *quiet = fopen("/dev/null", "we");
    uint64_t seed = 1;

    assert_non_null(quiet);
    planted = fault;
    while (seed <= PLANTED_SCHEDULES && run_schedule(seed, wrong, quiet))
        seed++;
    (void)fclose(quiet);
    assert_true(seed <= PLANTED_SCHEDULES);
}

static void a_minority_of_wrong_clocks_dates_nothing_in_the_future(void **state)
{
    (void)state;
    run_batch(WRONG_MINORITY);
}

static void dates_return_to_the_present_after_a_wrong_majority(void **state)
{
    (void)state;
    run_batch(WRONG_MAJORITY);
}

static void planted_faults_are_noticed(void **state)
{
    (void)state;
    assert_noticed(OWN_CLOCK_IS_TRUSTED, WRONG_MINORITY);
    assert_noticed(NO_ERA_BEGINS, WRONG_MAJORITY);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_minority_of_wrong_clocks_dates_nothing_in_the_future),
        cmocka_unit_test(dates_return_to_the_present_after_a_wrong_majority),
        cmocka_unit_test(planted_faults_are_noticed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
