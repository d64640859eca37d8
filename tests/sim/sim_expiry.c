/*
 * sim_expiry.c - keys are given an expiry, renewed and cleared amid faults, ring changes and a
 * wrong clock. In the history an expiry is a deletion of that very write, at any time after its
 * ttl: so the checker finds one that is early, or that takes a later write along.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/client/register/write.h"
#include "node/replica/expiries.h"
#include "tests/lib/sim/admin.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/unit/edits.h"

#define SECOND_US UINT64_C(1000000)
#define DAY_US (86400 * SECOND_US)
#define TTL_MS UINT64_C(1000)
#define LEARN_US (3 * SECOND_US) /* for all processes to hear all clocks */
#define LATE_US (2 * SECOND_US)
#define STEP_GAP_US (2 * SECOND_US)
#define PLANTED_SCHEDULES 60U
#define N_MANY 1200U

/* --- planted faults --------------------------------------------------------------------------- */

static enum planted {
    NO_FAULT,
    DATED_BY_OWN_CLOCK,
    DUE_BY_OWN_CLOCK,
    UNCONDITIONAL,
    NEW_ROWS_UNNOTICED,
    N_PLANTED
} planted;

static unsigned n_rows_listed;

typeof(cluster_time_read) __real_cluster_time_read, __wrap_cluster_time_read;
typeof(write_begin) __real_write_begin, __wrap_write_begin;
typeof(expiries_note) __real_expiries_note, __wrap_expiries_note;
typeof(expiries_list) __real_expiries_list, __wrap_expiries_list;

struct time_reading __wrap_cluster_time_read(struct cluster_time *t, struct clock *own)
{
    struct time_reading r = __real_cluster_time_read(t, own);

    if (planted == DATED_BY_OWN_CLOCK && own->wall_us(own) < r.latest_us)
        r.latest_us = own->wall_us(own);
    if (planted == DUE_BY_OWN_CLOCK)
        r.reached_us = own->wall_us(own);
    return r;
}

struct op *__wrap_write_begin(struct client *c, const struct write_args *args, write_done_fn *done,
                              void *arg)
{
    struct write_args changed = *args;

    if (planted == UNCONDITIONAL && args->ctx == c) /* as only in client_expire() */
        changed.edit = store_tombstone;
    return __real_write_begin(c, &changed, done, arg);
}

void __wrap_expiries_note(struct replica *r, const struct record *rec)
{
    if (planted != NEW_ROWS_UNNOTICED)
        __real_expiries_note(r, rec);
}

int __wrap_expiries_list(struct replica *r, struct span after, int64_t until_ns, unsigned cap,
                         struct buf *out)
{
    int n = __real_expiries_list(r, after, until_ns, cap, out);

    n_rows_listed += n > 0 ? (unsigned)n : 0;
    return n;
}

/* --- random schedules ------------------------------------------------------------------------- */

struct run {
    struct sim *sim;
    uint64_t true_base; /* wall_base of a right clock */
    struct timer step;
};

static struct sim *start_sim(uint64_t seed, unsigned n_nodes, unsigned least_factor)
{
    struct sim_opts opts = {.seed = seed,
                            .n_nodes = n_nodes,
                            .replication_factor = 3,
                            .least_factor = least_factor,
                            .net = {.delay_us = 3000, .linger_us = 50000},
                            .clocks_apart_us = 1000,
                            .clients_probe_all = true,
                            .repair = true,
                            .expiry = true,
                            .may_batch = true,
                            .scrub_us = SECOND_US,
                            .repair_timeout_ms = 1000};
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    return s;
}

/* Node 0 has the wrong clock, as have all clients. */
static void on_step(struct timer *t)
{
    struct run *run = container_of(t, struct run, step);
    struct sim *s = run->sim;
    uint64_t base = run->true_base - DAY_US + rng_below(&s->rng, 2 * DAY_US);

    s->nodes[0].clock.wall_base = base;
    if (s->nodes[0].agent != NULL)
        s->nodes[0].agent->clock.wall_base = base;
    for (unsigned i = 0; i < s->n_clients; i++)
        s->clients[i]->clock.wall_base = base;
    sim_timer_set(s, t, s->now_us + rng_below(&s->rng, STEP_GAP_US), NULL);
}

/* True if a majority of the key's replicas have a record that is yet to expire. */
static bool is_expiring(struct sim *s, struct span key)
{
    const unsigned *replicas = ring_replicas(s->ring, key);
    unsigned n = 0;

    for (unsigned i = 0; i < ring_n_replicas(s->ring); i++) {
        struct record_copy rec = {0};

        n += sim_disk_get(s->nodes[replicas[i]].disk, key, &rec, NULL) && rec.rec.expires_ns != 0;
        record_copy_fini(&rec);
    }
    return n >= ring_majority(s->ring);
}

/* Returns true if all checks pass. Otherwise prints why to `out`. */
static bool run_schedule(uint64_t seed, FILE *out)
{
    bool changes = seed % 3 == 0;
    struct sim *s = start_sim(seed, seed % 4 == 0 ? 5 : 3, changes ? 3 : 0);
    struct workload_opts workload_opts = {.n_clients = 3,
                                          .n_actors = 3,
                                          .n_keys = 3,
                                          .n_ops = 15,
                                          .kinds = WORKLOAD_ALL_KINDS,
                                          .timeout_ms = 1000,
                                          .think_us = SECOND_US,
                                          .ttl_ms = TTL_MS};
    struct chaos chaos = {.sim = s,
                          .faults = CHAOS_ALL & ~(CHAOS_SET_CLOCK | CHAOS_KILL_CLIENT),
                          .gap_us = SECOND_US / 2,
                          .length_us = SECOND_US,
                          .loss = 300,
                          .only_node = CHAOS_ANY_NODE};
    struct admin admin = {.sim = s, .n_left = 2, .gap_us = 3 * SECOND_US};
    struct run run = {s, s->nodes[0].clock.wall_base, {.fire = on_step}};
    struct workload w;
    struct err why;
    unsigned n_broken;
    bool good;

    workload_start(&w, s, &workload_opts);
    sim_run(s, LEARN_US);
    s->net.lose = s->net.duplicate = s->net.linger = 20;
    chaos_start(&chaos);
    admin_start(&admin);
    if (!changes) /* a process that is new to the ring may know too few clocks to be punctual */
        on_step(&run.step);
    workload_finish(&w);
    sim_timer_clear(s, &run.step);
    chaos_end(&chaos);
    if (!admin_finish(&admin, &why))
        workload_complain(&w, "%s", why.msg);
    for (unsigned i = 0; i < 30 && !sim_converged(s, &why); i++)
        sim_run(s, SECOND_US);
    sim_run(s, TTL_MS * 1000 + LATE_US);
    for (unsigned key = 0; key < workload_opts.n_keys; key++) {
        if (is_expiring(s, workload_key(&w, key)))
            workload_complain(&w, "key %u has not expired", key);
    }
    workload_read_all(&w);
    good = workload_judge(&w, out, &n_broken);
    sim_free(s);
    workload_fini(&w);
    return good;
}

static void expiring_is_linearizable_and_never_early(void **state)
{
    (void)state;
    planted = NO_FAULT;
    for (unsigned i = 0; i < schedule_count(300); i++) {
        uint64_t seed = schedule_first_seed(1) + i;

        if (!run_schedule(seed, stderr))
            fail_msg("repeat it with KVFS_SIM_SEED=%" PRIu64 " KVFS_SIM_COUNT=1", seed);
    }
}

static void planted_faults_are_noticed(void **state)
{
    FILE *quiet = fopen("/dev/null", "we");

    (void)state;
    assert_non_null(quiet);
    for (planted = NO_FAULT + 1; planted < N_PLANTED; planted++) {
        uint64_t seed = 1;

        while (run_schedule(seed, quiet)) {
            if (++seed > PLANTED_SCHEDULES)
                fail_msg("planted fault %d goes unnoticed", planted);
        }
    }
    (void)fclose(quiet);
}

/* --- punctuality and cost --------------------------------------------------------------------- */

static int edit_ttl(void *ttl_ms, const struct record *cur, struct value cur_value,
                    struct draft *next)
{
    (void)cur, (void)cur_value;
    next->ttl_ms = *(uint64_t *)ttl_ms;
    return 0;
}

static void on_put(void *n_left, struct write_result *res)
{
    assert_int_equal(res->err, 0);
    --*(unsigned *)n_left;
}

static void put_keys(struct sim_client *cl, const char *stem, unsigned n, uint64_t ttl_ms)
{
    unsigned n_left = n;
    char key[32];

    for (unsigned i = 0; i < n; i++) {
        (void)snprintf(key, sizeof(key), "%s-%u", stem, i);
        assert_non_null(client_write(cl->client,
                                     &(struct write_args){span_str(key), edit_ttl, .ctx = &ttl_ms},
                                     on_put, &n_left));
    }
    while (n_left > 0)
        sim_step(cl->sim);
}

static void assert_expiring(struct sim *s, const char *stem, unsigned n, bool expiring)
{
    char key[32];

    for (unsigned i = 0; i < n; i++) {
        (void)snprintf(key, sizeof(key), "%s-%u", stem, i);
        assert_int_equal(is_expiring(s, span_str(key)), expiring);
    }
}

static void keys_expire_on_time_whichever_way_a_node_fails(void **state)
{
    enum { WORKS, CRASHES, FREEZES, LACKS_THE_KEYS, N_WAYS };

    (void)state;
    planted = NO_FAULT;
    for (unsigned way = WORKS; way < N_WAYS; way++) {
        struct sim *s = start_sim(1 + way, 3, 0);
        struct sim_client *cl = sim_client_start(s, 5000);

        sim_run(s, LEARN_US);
        if (way == LACKS_THE_KEYS)
            cl->cut_to[0] = UINT64_MAX;
        put_keys(cl, "due", 20, TTL_MS);
        sim_run(s, TTL_MS * 900);
        assert_expiring(s, "due", 20, true);
        if (way == CRASHES)
            sim_node_kill(&s->nodes[0]);
        if (way == FREEZES)
            sim_node_freeze(&s->nodes[0], s->now_us + 10 * LATE_US);
        sim_run(s, way == WORKS ? TTL_MS * 200 : LATE_US);
        assert_expiring(s, "due", 20, false);
        sim_free(s);
    }
}

static void only_due_rows_are_read_also_after_a_restart(void **state)
{
    struct sim *s = start_sim(1, 3, 0);
    struct sim_client *cl = sim_client_start(s, 5000);

    (void)state;
    planted = NO_FAULT;
    sim_run(s, LEARN_US);
    put_keys(cl, "later", 300, 1000 * TTL_MS);
    put_keys(cl, "due", 1, TTL_MS);
    n_rows_listed = 0;
    for (unsigned i = 0; i < s->opts.n_nodes; i++)
        sim_node_crash(&s->nodes[i], 0);
    sim_run(s, 5 * SECOND_US);
    assert_expiring(s, "due", 1, false);
    assert_in_range(n_rows_listed, 1, 20);

    put_keys(cl, "many", N_MANY, TTL_MS); /* several pages */
    sim_run(s, TTL_MS * 1000 + LATE_US);
    assert_expiring(s, "many", N_MANY, false);
    assert_expiring(s, "later", 300, true);
    sim_free(s);
}

static void an_expirer_is_behind_while_a_key_is_long_overdue(void **state)
{
    struct sim *s = start_sim(1, 3, 0);
    struct sim_client *cl = sim_client_start(s, 5000);
    const struct expirer *e = &s->nodes[0].expirer;

    (void)state;
    planted = NO_FAULT;
    sim_run(s, LEARN_US);
    put_keys(cl, "due", 1, TTL_MS);
    sim_run(s, TTL_MS * 500);
    for (unsigned i = 1; i < s->opts.n_nodes; i++)
        sim_node_freeze(&s->nodes[i], s->now_us + 80 * SECOND_US);
    sim_run(s, 30 * SECOND_US);
    assert_int_equal(e->state, EXPIRER_CAUGHT_UP);
    sim_run(s, 45 * SECOND_US);
    assert_int_equal(e->state, EXPIRER_BEHIND);
    sim_run(s, 15 * SECOND_US);
    assert_expiring(s, "due", 1, false);
    assert_int_equal(e->state, EXPIRER_CAUGHT_UP);
    sim_free(s);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_expire_on_time_whichever_way_a_node_fails),
        cmocka_unit_test(only_due_rows_are_read_also_after_a_restart),
        cmocka_unit_test(an_expirer_is_behind_while_a_key_is_long_overdue),
        cmocka_unit_test(expiring_is_linearizable_and_never_early),
        cmocka_unit_test(planted_faults_are_noticed),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
