/*
 * sim_full_disks.c - a majority of the replicas refuses values, so the others hold writes that can
 * never be completed. Keys stay linearizable, and readable. The same goes for a quota, of which
 * each replica has its own idea.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "tests/lib/sim/schedule.h"

#define FILLS_WITHIN_US 100000U
#define LINGER_US 20000U
#define DOWN_US 60000000U
#define QUOTA_BYTES_MAX 24U /* a few of the workload's ids */

enum lack { OF_DISKS, OF_QUOTA };

struct full_disks {
    struct sim_tap tap;
    unsigned n_nodes; /* those below this number are full */
    unsigned chance;  /* per mille that a value does not fit there */
};

static bool needs_room(struct span request)
{
    struct message m;
    size_t len;

    return message_decode(request, &m, &len) == 0 && m.kind == MSG_ACCEPT && m.record.size > 0 &&
           !(m.flags & MSG_SAME_VALUE);
}

static int serve(struct sim_tap *tap, struct sim_node *n, const struct sim_client *from,
                 struct span request, struct blob **out)
{
    const struct full_disks *full = container_of(tap, struct full_disks, tap);

    if (n->index >= full->n_nodes || !needs_room(request) ||
        !rng_chance(&n->sim->rng, full->chance))
        return sim_node_serve(n, from, request, out);
    return sim_answer_disk_full(out);
}

/* The replicas refuse by themselves. One that restarts gets another limit, and counts from zero. */
static int serve_with_quota(struct sim_tap *tap, struct sim_node *n, const struct sim_client *from,
                            struct span request, struct blob **out)
{
    const struct full_disks *full = container_of(tap, struct full_disks, tap);
    struct quotas *quotas = replica_quotas(n->replica);

    if (n->index < full->n_nodes && !quotas_exist(quotas)) {
        struct usage_table table = {.serial = 1};
        int64_t limit = (int64_t)rng_below(&n->sim->rng, QUOTA_BYTES_MAX);

        usage_table_add(&table, (struct usage_row){.limit = {limit, QUOTA_NO_LIMIT}});
        (void)quotas_install(quotas, &table);
    }
    return sim_node_serve(n, from, request, out);
}

/* Returns how many writes were refused for a quota. */
static unsigned run_schedule(uint64_t seed, enum lack shortage, bool faulty)
{
    unsigned n_nodes = seed % 5 == 0 ? 5 : 3, n_broken, n_refused;
    struct sim_opts sim_opts = {.seed = seed,
                                .n_nodes = n_nodes,
                                .replication_factor = n_nodes,
                                .net = {.delay_us = 300, .linger_us = LINGER_US},
                                .clocks_apart_us = 1000};
    struct workload_opts workload_opts = {.n_clients = 2,
                                          .n_actors = 3,
                                          .n_keys = 2,
                                          .n_ops = 15,
                                          .kinds = WORKLOAD_ALL_KINDS,
                                          .timeout_ms = 1000,
                                          .think_us = 20000};
    struct chaos chaos = {.faults = CHAOS_WITHOUT_LOSS & ~CHAOS_KILL_CLIENT,
                          .gap_us = 40000,
                          .length_us = 10000,
                          .only_node = CHAOS_ANY_NODE};
    struct full_disks full = {{.serve = serve}, n_nodes / 2 + 1, faulty ? 800 : 1000};
    struct workload w;
    struct sim *s;

    if (shortage == OF_QUOTA) {
        full.tap.serve = serve_with_quota;
        full.n_nodes = n_nodes - seed % 3;
    }
    if (faulty)
        sim_opts.net.lose = sim_opts.net.duplicate = sim_opts.net.linger = 30;
    assert_int_equal(sim_new(&sim_opts, &s), 0);
    workload_start(&w, s, &workload_opts);
    chaos.sim = s;
    if (faulty) {
        chaos_start(&chaos);
        sim_run(s, rng_below(&s->rng, FILLS_WITHIN_US));
    }
    s->tap = &full.tap;
    workload_finish(&w);
    chaos_end(&chaos);
    sim_run(s, LINGER_US);
    if (faulty && shortage == OF_DISKS) /* the full replicas may differ, and need room to agree */
        s->tap = NULL;
    if (shortage == OF_QUOTA && !faulty && w.n_reads_failed > 0)
        workload_complain(&w, "%u reads failed", w.n_reads_failed);
    if (shortage == OF_QUOTA) /* so that the reads need replicas that have refused the value */
        sim_node_crash(&s->nodes[n_nodes - 1], DOWN_US);
    workload_read_all(&w);
    if (!workload_judge(&w, stderr, &n_broken))
        fail_msg("repeat it with KVFS_SIM_SEED=%" PRIu64 " KVFS_SIM_COUNT=1", seed);
    sim_free(s);
    n_refused = w.n_over_quota;
    workload_fini(&w);
    return n_refused;
}

static void keys_are_linearizable_amid_other_faults(void **state)
{
    (void)state;
    for (unsigned i = 0; i < schedule_count(1000); i++)
        run_schedule(schedule_first_seed(1) + i, OF_DISKS, true);
}

static void keys_can_be_read_while_the_disks_are_full(void **state)
{
    (void)state;
    for (unsigned i = 0; i < schedule_count(500); i++)
        run_schedule(schedule_first_seed(1) + i, OF_DISKS, false);
}

static void a_write_that_a_quota_refuses_never_shows_and_keys_can_be_read(void **state)
{
    unsigned n_refused = 0, n = schedule_count(400);

    (void)state;
    for (unsigned i = 0; i < n; i++) {
        uint64_t seed = schedule_first_seed(1) + i;

        n_refused += run_schedule(seed, OF_QUOTA, seed % 2 == 0);
    }
    assert_true(n == 1 || n_refused > n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_are_linearizable_amid_other_faults),
        cmocka_unit_test(keys_can_be_read_while_the_disks_are_full),
        cmocka_unit_test(a_write_that_a_quota_refuses_never_shows_and_keys_can_be_read),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
