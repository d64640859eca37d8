/*
 * sim_full_node.c - nodes whose disks are full lack copies. Repair waits for room, and neither a
 * change of the ring nor the recovery of another node waits for them.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "common/client/keys/propose.h"
#include "tests/lib/sim/batch.h"
#include "tests/lib/sim/script.h"

#define SECOND_US UINT64_C(1000000)
#define LARGE_LEN (256U << 10)

/* --- waiting for room ------------------------------------------------------------------------- */

struct fetch_counter {
    struct sim_tap tap;
    unsigned n_fetches; /* requests of node 2 for the bytes of values */
};

static enum sim_fate count_fetch(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                 const struct message *m, bool is_answer)
{
    struct fetch_counter *c = container_of(tap, struct fetch_counter, tap);

    c->n_fetches += from->node == 2 && node != 2 && !is_answer &&
                    (m->kind == MSG_FETCH || (m->flags & MSG_WANT_VALUE));
    return SIM_DELIVER;
}

static uint64_t n_missing(const struct sim_node *n)
{
    struct repair_progress p;

    repair_get_progress(n->repair, &p);
    return p.n_missing;
}

static void wait_for_room(size_t padding)
{
    struct sim_opts sim_opts = {.seed = schedule_first_seed(1),
                                .n_nodes = 3,
                                .replication_factor = 3,
                                .net = {.delay_us = 300},
                                .repair = true,
                                .scrub_us = UINT64_MAX / 2,
                                .repair_timeout_ms = 1000};
    struct workload_opts writes = {.n_clients = 1,
                                   .n_actors = 1,
                                   .n_keys = 8,
                                   .n_ops = 100,
                                   .kinds = 1U << HISTORY_SET,
                                   .timeout_ms = 1000,
                                   .padding = padding};
    struct fetch_counter counter = {{.route = count_fetch}, 0};
    struct workload w;
    struct err why;
    struct sim *s;

    assert_int_equal(sim_new(&sim_opts, &s), 0);
    sim_disk_set_full(s->nodes[2].disk, true);
    workload_start(&w, s, &writes);
    workload_finish(&w);
    sim_run(s, 300 * SECOND_US);
    s->tap = &counter.tap;
    sim_run(s, 300 * SECOND_US);
    assert_int_equal(n_missing(&s->nodes[2]), writes.n_keys);
    assert_in_range(counter.n_fetches, 0, writes.n_keys - 1);
    sim_disk_set_full(s->nodes[2].disk, false);
    sim_run(s, 4 * SECOND_US); /* two probes, and far less than the rest between comparisons */
    assert_true(sim_converged(s, &why));
    assert_int_equal(n_missing(&s->nodes[2]), 0);
    sim_free(s);
    workload_fini(&w);
}

static void repair_waits_for_room_and_resumes(void **state)
{
    (void)state;
    wait_for_room(0);
    wait_for_room(LARGE_LEN);
}

/* --- changes of the ring ---------------------------------------------------------------------- */

static void on_proposed(void *arg, int err, const struct err *why)
{
    (void)why;
    assert_int_equal(err, 0);
    *(bool *)arg = true;
}

/* leaver: a node that goes, or SIM_NO_NODE. Returns false if the change does not end. */
static bool add_node(struct sim *s, unsigned leaver)
{
    uint64_t limit_us = s->now_us + 300 * SECOND_US;
    unsigned node = s->opts.n_nodes;
    struct sim_change change = {0};
    struct layout *next;
    bool is_proposed = false;

    sim_change_node(&change, NODE_ADD, node);
    if (leaver != SIM_NO_NODE)
        sim_change_node(&change, NODE_REMOVE, leaver);
    next = sim_change_apply(s, &change);
    assert_non_null(next);
    assert_non_null(
        client_propose(sim_client_start(s, 1000)->client, next, on_proposed, &is_proposed));
    while (s->now_us < limit_us && !(is_proposed && s->layout->phase == LAYOUT_STABLE))
        sim_run(s, SECOND_US);
    layout_free(next);
    return s->layout->phase == LAYOUT_STABLE && ring_has(s->layout->ring, node);
}

static void set_all_full(struct sim *s, bool full)
{
    for (unsigned i = 0; i < s->opts.n_nodes; i++)
        sim_disk_set_full(s->nodes[i].disk, full);
}

/* Disks fill and empty faster than repair can follow, so the replicas differ in every way. */
static void grow_full_cluster(uint64_t seed)
{
    unsigned factor = seed % 4 == 0 ? 2 : 3, n_broken;
    struct sim_opts sim_opts = {.seed = seed,
                                .n_nodes = 3 + (seed % 5 == 0),
                                .replication_factor = factor,
                                .least_factor = factor,
                                .net = {.delay_us = 300},
                                .clocks_apart_us = 1000,
                                .clients_probe_all = true,
                                .repair = true,
                                .scrub_us = UINT64_MAX / 2,
                                .repair_timeout_ms = 1000};
    struct workload_opts workload_opts = {.n_clients = 2,
                                          .n_actors = 2,
                                          .n_keys = 12,
                                          .n_ops = 25,
                                          .kinds = WORKLOAD_ALL_KINDS,
                                          .timeout_ms = 1000,
                                          .think_us = 5000,
                                          .padding = seed % 3 == 0 ? INLINE_VALUE_MAX + 1 : 0};
    struct chaos chaos = {.faults = CHAOS_FILL, .gap_us = 5000, .only_node = CHAOS_ANY_NODE};
    struct workload w;

    assert_int_equal(sim_new(&sim_opts, &chaos.sim), 0);
    workload_start(&w, chaos.sim, &workload_opts);
    chaos_start(&chaos);
    workload_finish(&w);
    chaos_end(&chaos);
    set_all_full(chaos.sim, true);
    if (!add_node(chaos.sim, SIM_NO_NODE))
        workload_complain(&w, "the change does not end");
    set_all_full(chaos.sim, false);
    workload_read_all(&w);
    if (!workload_judge(&w, stderr, &n_broken))
        fail_msg("repeat it with KVFS_SIM_SEED=%" PRIu64 " KVFS_SIM_COUNT=1", seed);
    sim_free(chaos.sim);
    workload_fini(&w);
}

static void a_node_can_be_added_while_all_disks_are_full(void **state)
{
    (void)state;
    for (unsigned i = 0; i < schedule_count(50); i++)
        grow_full_cluster(schedule_first_seed(1) + i);
}

/* No READ can settle the key, and only the node that leaves has the newest record. */
static void a_large_value_moves_although_all_old_replicas_differ(void **state)
{
    struct script sc;

    (void)state;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    sc.workload.opts.padding = LARGE_LEN;
    sim_disk_set_full(script_node(&sc, 'A')->disk, true);
    script_do(&sc, HISTORY_SET, "BC");
    script_abandon(&sc, script_prepare(&sc, HISTORY_SET, "BC"), "C");
    set_all_full(sc.sim, true);
    assert_true(add_node(sc.sim, 2));
    set_all_full(sc.sim, false);
    script_do(&sc, HISTORY_READ, "AD");
    assert_true(script_fini(&sc, stderr));
}

static void changes_lose_nothing_while_disks_fill_and_empty(void **state)
{
    static const unsigned factors[] = {3, 3, 2, 5};

    (void)state;
    for (unsigned i = 0; i < schedule_count(50); i++) {
        struct schedule sc = {.seed = schedule_first_seed(1) + i,
                              .faults = CHAOS_FILL | CHAOS_CRASH_NODE | CHAOS_WIPE | CHAOS_CUT,
                              .shape = SHAPE_LATE,
                              .repair = true};
        struct schedule_result result;

        sc.n_nodes = sc.replication_factor = factors[sc.seed % 4];
        sc.least_factor = sc.n_nodes == 5 ? 3 : sc.n_nodes;
        schedule_run(&sc, stderr, &result);
        assert_true(result.good);
    }
}

/* --- recovery --------------------------------------------------------------------------------- */

static bool is_fence(const struct exchange *x)
{
    return x->request.kind == MSG_PREPARE && x->from->node != SIM_NO_NODE &&
           x->request.ballot.proposer == 1;
}

static void ignore_fence(struct exchange *x)
{
    bool is_ignored = is_fence(x);

    if (is_ignored)
        x->request.kind = MSG_READ;
    exchange_serve(x, x->node);
    if (is_ignored)
        x->answer.kind = ANS_PROMISE;
}

static void grant_grace(struct exchange *x)
{
    if (x->request.kind == MSG_PREPARE && x->from->node == SIM_NO_NODE) {
        x->request.flags |= MSG_GRACE;
        x->request.grace_ms = GRACE_MS_MAX;
    }
    exchange_serve(x, x->node);
}

struct rivalry {
    void (*early)(struct exchange *x); /* serves the PREPARE of the second append; or NULL */
    void (*late)(struct exchange *x);  /* serves the recovery */
    FILE *out;
};

/*
 * Only B has an append. A second one has missed it with the promises of A and C, and its ACCEPT is
 * delayed. A loses its disk, and copies the first. The second must then never take effect.
 */
static bool recover_between_rivals(uint64_t seed, struct rivalry how)
{
    struct sim_client *second;
    struct script sc;

    script_init(&sc, (struct sim_opts){.seed = seed, .n_nodes = 3});
    script_do(&sc, HISTORY_SET, "ABC");
    script_abandon(&sc, script_prepare(&sc, HISTORY_APPEND, "AB"), "B");
    sc.lie = how.early;
    second = script_prepare(&sc, HISTORY_APPEND, "AC");
    sc.lie = how.late;
    sim_disk_set_full(script_node(&sc, 'C')->disk, true);
    script_wipe(&sc, 'A');
    script_await_voting(&sc, 'A');
    assert_string_equal(sc.workload.complaint, "");
    assert_int_equal(ballot_cmp(script_version(&sc, 'A'), script_version(&sc, 'B')), 0);
    script_do(&sc, HISTORY_READ, "AB");
    sim_disk_set_full(script_node(&sc, 'C')->disk, false);
    script_abandon(&sc, second, "C");
    script_do(&sc, HISTORY_READ, "BC");
    return script_fini(&sc, how.out);
}

static void only_the_fence_stops_a_delayed_accept(void **state)
{
    (void)state;
    for (unsigned i = 0; i < schedule_count(3); i++) {
        uint64_t seed = schedule_first_seed(1) + i;

        assert_true(recover_between_rivals(seed, (struct rivalry){.out = stderr}));
        assert_true(recover_between_rivals(seed, (struct rivalry){grant_grace, .out = stderr}));
        assert_false(recover_between_rivals(seed, (struct rivalry){.late = ignore_fence}));
    }
}

static void a_node_recovers_what_only_one_peer_had_room_for(void **state)
{
    struct script sc;

    (void)state;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    sim_disk_set_full(script_node(&sc, 'C')->disk, true);
    script_do(&sc, HISTORY_SET, "ABC");
    script_wipe(&sc, 'A');
    script_await_voting(&sc, 'A');
    script_do(&sc, HISTORY_READ, "AB");
    assert_true(ballot_is_none(script_version(&sc, 'C')));
    assert_true(script_fini(&sc, stderr));
}

static void nothing_is_lost_while_disks_fill_empty_and_fail(void **state)
{
    struct schedule sc = {.n_nodes = 3,
                          .replication_factor = 3,
                          .faults = CHAOS_FILL | CHAOS_WIPE | CHAOS_CRASH_NODE | CHAOS_CUT,
                          .shape = SHAPE_LATE,
                          .repair = true};

    (void)state;
    batch_run(sc, 60);
    sc.n_nodes = sc.replication_factor = 5;
    batch_run(sc, 10);
    sc.replication_factor = 3;
    sc.faults = CHAOS_ALL | CHAOS_FILL;
    sc.shape = SHAPE_ANY;
    batch_run(sc, 20);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(repair_waits_for_room_and_resumes),
        cmocka_unit_test(a_node_can_be_added_while_all_disks_are_full),
        cmocka_unit_test(a_large_value_moves_although_all_old_replicas_differ),
        cmocka_unit_test(changes_lose_nothing_while_disks_fill_and_empty),
        cmocka_unit_test(only_the_fence_stops_a_delayed_accept),
        cmocka_unit_test(a_node_recovers_what_only_one_peer_had_room_for),
        cmocka_unit_test(nothing_is_lost_while_disks_fill_empty_and_fail),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
