/* sim_bulk_copy.c - what migration and catching up copy, and what they wait for. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/keys/propose.h"
#include "tests/lib/sim/sim.h"

#define SECOND_US UINT64_C(1000000)
#define HANG_US (300 * SECOND_US)
#define FOREVER_US (100 * HANG_US)
#define N_KEYS 300U
#define VALUE_LEN 1000U
#define TREE_LEN (1U << 20)

#define RUN_UNTIL(condition)                                                                       \
    for (uint64_t end_us = sim->now_us + HANG_US; !(condition); sim_run(sim, 1000))                \
    assert_true(sim->now_us < end_us)

static struct sim *sim;
static struct sim_client *user;
static struct ballot versions[N_KEYS];
static unsigned n_pending;
static unsigned n_trees = 1; /* from key 1 on */

/* --- fixture ---------------------------------------------------------------------------------- */

static size_t value_len(unsigned key)
{
    return key >= 1 && key <= n_trees ? TREE_LEN : VALUE_LEN;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    static uint8_t bytes[TREE_LEN];
    size_t len = value_len((unsigned)((struct ballot *)ctx - versions));

    (void)cur, (void)cur_value;
    memset(bytes, 'v', len);
    return value_copy(span_of(bytes, len), &next->value);
}

static void on_written(void *version, struct write_result *res)
{
    assert_int_equal(res->err, 0);
    *(struct ballot *)version = res->rec.rec.version;
    n_pending--;
}

static void write_keys(void)
{
    for (unsigned i = 0; i < N_KEYS; i++) {
        struct write_args args = {.key = sim->keys[i], .edit = edit, .ctx = &versions[i]};

        n_pending++;
        assert_non_null(client_write(user->client, &args, on_written, &versions[i]));
        RUN_UNTIL(n_pending == 0);
    }
}

static void start_empty(unsigned n_nodes, unsigned replication_factor)
{
    struct sim_opts opts = {.seed = 5,
                            .n_nodes = n_nodes,
                            .replication_factor = replication_factor,
                            .least_factor = 1,
                            .net = {.delay_us = 1000},
                            .clocks_apart_us = 1000,
                            .repair = true,
                            .scrub_us = FOREVER_US,
                            .repair_timeout_ms = 1000};

    assert_int_equal(sim_new(&opts, &sim), 0);
    user = sim_client_start(sim, 5000);
    for (unsigned i = 0; i < N_KEYS; i++) {
        char key[16];

        (void)snprintf(key, sizeof(key), "%03u-key", i);
        sim_use_key(sim, span_str(key));
    }
    sim_run(sim, 5 * SECOND_US);
}

static void start(unsigned n_nodes, unsigned replication_factor)
{
    start_empty(n_nodes, replication_factor);
    write_keys();
    sim_run(sim, 10 * SECOND_US);
}

static int tear_down(void **state)
{
    (void)state;
    sim_free(sim);
    n_trees = 1;
    return 0;
}

static void on_proposed(void *arg, int err, const struct err *why)
{
    (void)arg, (void)why;
    assert_int_equal(err, 0);
}

/* The proposer tells no node of its layout. */
static void propose(struct sim_change *change)
{
    struct layout *next = sim_change_apply(sim, change);

    assert_non_null(next);
    assert_non_null(client_propose(user->client, next, on_proposed, NULL));
    layout_free(next);
}

/* Returns as MOVING begins. */
static void begin_move(struct sim_change *change)
{
    propose(change);
    RUN_UNTIL(sim->layout->phase == LAYOUT_MOVING);
}

static void begin_replacing_third(uint64_t copy_rate)
{
    struct sim_change change = {.change.copy_rate = &copy_rate};

    sim_change_node(&change, NODE_REMOVE, 2);
    sim_change_node(&change, NODE_ADD, 3);
    begin_move(&change);
}

static struct repair_progress progress(unsigned node)
{
    struct repair_progress p;

    repair_get_progress(sim->nodes[node].repair, &p);
    return p;
}

static void wipe(unsigned node)
{
    sim_node_crash(&sim->nodes[node], 1000);
    sim_node_wipe(&sim->nodes[node]);
}

/* Waits for a stable layout, in which exactly the replicas have each key, as it was written. */
static void assert_placed(void)
{
    RUN_UNTIL(sim->layout->phase == LAYOUT_STABLE);
    for (const struct sim_node *n = sim->nodes; n < sim->nodes + sim->opts.n_nodes; n++) {
        for (unsigned i = 0; i < N_KEYS && !n->dead; i++) {
            bool owns = ring_is_replica(sim->ring, sim->keys[i], n->index);
            struct ballot version = sim_disk_version(n->disk, sim->keys[i]);

            assert_int_equal(ballot_cmp(version, owns ? versions[i] : BALLOT_NONE), 0);
        }
    }
}

/* For a node that lacked all of its keys. */
static void assert_copied_once(unsigned node)
{
    uint64_t required = 0;

    for (unsigned i = 0; i < N_KEYS; i++)
        if (ring_is_replica(sim->ring, sim->keys[i], node))
            required += value_len(i);
    assert_true(required > 0);
    assert_in_range(progress(node).bytes_copied, required, required + required / 20);
}

/* --- tests ------------------------------------------------------------------------------------ */

static void grow(unsigned from, unsigned to, unsigned replication_factor)
{
    struct sim_change change = {.change.replication_factor = replication_factor};

    start(from, from);
    for (unsigned node = from; node < to; node++)
        sim_change_node(&change, NODE_ADD, node);
    begin_move(&change);
    assert_placed();
    sim_run(sim, 30 * SECOND_US);
    for (unsigned node = from; node < to; node++) {
        assert_copied_once(node);
        assert_in_range(progress(node).n_mended, 0, 1); /* LAYOUT_KEY */
    }
}

static void three_nodes_grow_to_six(void **state)
{
    (void)state;
    grow(3, 6, 3);
}

static void one_replica_grows_to_three(void **state)
{
    (void)state;
    grow(1, 3, 3);
}

static void two_replicas_grow_to_four(void **state)
{
    (void)state;
    grow(2, 4, 4);
}

static void a_dead_node_is_replaced(void **state)
{
    (void)state;
    start(3, 3);
    sim_node_kill(&sim->nodes[2]);
    begin_replacing_third(0);
    assert_placed();
    assert_copied_once(3);
}

static void a_move_survives_its_driver_but_cleanup_waits_for_it(void **state)
{
    (void)state;
    start(3, 3);
    begin_replacing_third(0);
    sim_node_crash(&sim->nodes[0], FOREVER_US);
    sim_run(sim, 60 * SECOND_US);
    assert_int_equal(sim->layout->phase, LAYOUT_CLEANUP);
    sim_node_start(&sim->nodes[0]);
    assert_placed();
}

static void a_new_owner_loses_its_disk_during_a_slow_move(void **state)
{
    const uint64_t rate = 100000;

    (void)state;
    start(3, 3);
    begin_replacing_third(rate);
    sim_run(sim, 12 * SECOND_US);
    assert_in_range(progress(3).bytes_copied, 1, 12 * rate);
    assert_int_equal(sim->layout->phase, LAYOUT_MOVING);
    wipe(3);
    assert_placed();
}

static void anti_entropy_pauses_during_a_move(void **state)
{
    uint64_t n_compared;

    (void)state;
    start(3, 3);
    begin_replacing_third(20000);
    sim_run(sim, 3 * SECOND_US);
    n_compared = progress(0).n_compared;
    sim_run(sim, 20 * SECOND_US);
    assert_int_equal(sim->layout->phase, LAYOUT_MOVING);
    assert_int_equal(progress(0).n_compared, n_compared);
    assert_placed();
    RUN_UNTIL(progress(0).n_compared > n_compared);
}

static void a_node_that_restarts_during_a_move_stays_unknown(void **state)
{
    (void)state;
    start(3, 3);
    begin_replacing_third(20000);
    sim_run(sim, 3 * SECOND_US);
    assert_int_equal(repair_get_copies(sim->nodes[0].repair, 1).state, COPIES_COMPLETE);
    sim_node_crash(&sim->nodes[0], FOREVER_US);
    sim_node_start(&sim->nodes[0]);
    for (unsigned i = 0; i < 20; i++) {
        sim_run(sim, SECOND_US);
        assert_int_equal(sim->layout->phase, LAYOUT_MOVING);
        assert_int_equal(repair_get_copies(sim->nodes[0].repair, 1).state, COPIES_UNKNOWN);
    }
    RUN_UNTIL(repair_get_copies(sim->nodes[0].repair, 1).state == COPIES_COMPLETE);
    assert_int_not_equal(sim->layout->phase, LAYOUT_MOVING);
}

static void empty_nodes_found_no_cluster_after_epoch_0(void **state)
{
    uint64_t rate = 100000;

    (void)state;
    start_empty(3, 3);
    propose(&(struct sim_change){.change.copy_rate = &rate});
    sim_run(sim, 10 * SECOND_US);
    assert_true(sim->layout->epoch > 0);
    for (unsigned node = 0; node < 3; node++) {
        wipe(node);
        sim->nodes[node].first_epoch = sim->layout->epoch;
    }
    sim_run(sim, 30 * SECOND_US);
    for (unsigned node = 0; node < 3; node++)
        assert_true(progress(node).recovering);
}

/* Clients would have to wait behind a burst. */
static void under_a_rate_large_values_come_one_by_one(void **state)
{
    const uint64_t trees_per_s = 16;

    (void)state;
    n_trees = 8;
    start(3, 3);
    begin_replacing_third(trees_per_s * TREE_LEN);
    for (uint64_t i = 1; i <= n_trees; i++) {
        RUN_UNTIL(progress(3).bytes_copied >= i * TREE_LEN);
        sim_run(sim, SECOND_US / trees_per_s / 2);
        assert_true(progress(3).bytes_copied < (i + 1) * TREE_LEN);
    }
    assert_placed();
}

/* With two replicas in the next ring, no READ succeeds while one of them recovers. */
static void a_node_that_every_quorum_needs_recovers_a_key_without_a_majority(void **state)
{
    struct sim_change change = {.change.replication_factor = 2};
    struct store *stale;

    (void)state;
    start(3, 3);
    sim_change_node(&change, NODE_REMOVE, 2);
    begin_move(&change);
    RUN_UNTIL(sim->nodes[2].view.epoch == sim->layout->epoch);
    wipe(0);
    sim_node_crash(&sim->nodes[1], 1000);
    stale = sim_disk_inside(sim->nodes[1].disk);
    assert_int_equal(stale->ops->drop(stale, sim->keys[0]), 0);
    assert_placed();
}

static struct span log_key(unsigned i)
{
    static char key[16];

    (void)snprintf(key, sizeof(key), "log-%05u", i);
    return span_str(key);
}

static void write_log_key(unsigned i)
{
    struct write_args args = {.key = log_key(i), .edit = edit, .ctx = &versions[0]};
    struct ballot version;

    n_pending++;
    assert_non_null(client_write(user->client, &args, on_written, &version));
    RUN_UNTIL(n_pending == 0);
}

static bool has_log_key(unsigned node, unsigned i)
{
    return !ballot_is_none(sim_disk_version(sim->nodes[node].disk, log_key(i)));
}

/* Versions then rise by a few counts a write, and stay below the nodes' floors. */
static void turn_clocks_back(uint64_t us)
{
    for (unsigned i = 0; i < sim->opts.n_nodes; i++)
        sim->nodes[i].clock.wall_base -= us;
    user->clock.wall_base -= us;
}

/* A series of snapshots makes such keys too. */
static void a_recovery_ends_although_ascending_keys_come_faster_than_it_copies(void **state)
{
    const unsigned n_old = 1500; /* more than a page of the bulk copy's listing */
    uint64_t rate = 100000;
    unsigned n = 0;

    (void)state;
    start_empty(3, 3);
    while (n < n_old)
        write_log_key(n++);
    propose(&(struct sim_change){.change.copy_rate = &rate});
    turn_clocks_back(250 * SECOND_US);
    sim_run(sim, 10 * SECOND_US);
    wipe(2);
    RUN_UNTIL(has_log_key(2, 0));
    while (sim_node_recovering(&sim->nodes[2])) {
        assert_in_range(n, 0, 10 * n_old);
        write_log_key(n++);
    }
    for (unsigned i = 0; i < n_old; i++)
        assert_true(has_log_key(2, i));
    for (unsigned i = n_old; i < n; i++)
        RUN_UNTIL(has_log_key(2, i));
}

static void a_move_waits_for_a_damaged_key_and_names_it(void **state)
{
    (void)state;
    start(3, 3);
    for (unsigned node = 0; node < 3; node++)
        while (!ballot_is_none(sim_disk_version(sim->nodes[node].disk, sim->keys[0])))
            sim_disk_damage(sim->nodes[node].disk, sim->keys[0]);
    begin_replacing_third(0);
    sim_run(sim, 30 * SECOND_US);
    assert_int_equal(sim->layout->phase, LAYOUT_MOVING);
    assert_non_null(strstr(progress(3).move_waits_for, "key 000-key"));
    assert_non_null(strstr(progress(3).move_waits_for, "damaged"));
    assert_true(progress(3).keys_copied >= N_KEYS - 1);
}

static int serve_with_full_disk(struct sim_tap *tap, struct sim_node *n,
                                const struct sim_client *from, struct span request,
                                struct blob **out)
{
    struct answer full = {.kind = ANS_ERROR,
                          .cluster = SIM_CLUSTER_ID,
                          .epoch = n->view.epoch,
                          .status = 507,
                          .text = span_str("no space")};
    struct buf head = {0};
    struct value bytes;
    struct message m;
    size_t len;

    (void)tap;
    if (n->index != 3 || message_decode(request, &m, &len) < 0 || m.kind != MSG_ACCEPT)
        return sim_node_serve(n, from, request, out);
    answer_encode(&head, (struct span){0}, &full);
    assert_int_equal(value_copy(buf_span(&head), &bytes), 0);
    buf_fini(&head);
    *out = bytes.blob;
    return 0;
}

static enum sim_fate deliver(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                             const struct message *m, bool is_answer)
{
    (void)tap, (void)from, (void)node, (void)m, (void)is_answer;
    return SIM_DELIVER;
}

static void a_move_waits_for_a_full_disk_and_says_so(void **state)
{
    static struct sim_tap tap = {.route = deliver, .serve = serve_with_full_disk};

    (void)state;
    start(3, 3);
    sim->tap = &tap;
    begin_replacing_third(0);
    sim_run(sim, 20 * SECOND_US);
    assert_int_equal(sim->layout->phase, LAYOUT_MOVING);
    assert_non_null(strstr(progress(3).move_waits_for, "node-04: no space"));
    sim->tap = NULL;
    assert_placed();
    assert_string_equal(progress(3).move_waits_for, "");
}

static void a_node_catches_up_without_changing_versions(void **state)
{
    (void)state;
    start(5, 3);
    sim_node_crash(&sim->nodes[2], FOREVER_US);
    write_keys();
    sim_node_start(&sim->nodes[2]);
    sim_run(sim, 60 * SECOND_US);
    assert_placed();
    assert_copied_once(2);
}

static uint64_t idle_comparisons(unsigned n_nodes)
{
    uint64_t before;

    start_empty(n_nodes, 3);
    before = progress(0).n_compared;
    sim_run(sim, 150 * SECOND_US);
    return progress(0).n_compared - before;
}

static void an_idle_node_compares_no_more_with_more_peers(void **state)
{
    uint64_t of_three = idle_comparisons(3);

    tear_down(state);
    assert_in_range(idle_comparisons(30), of_three / 2, of_three);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_teardown(name, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(three_nodes_grow_to_six),
        TEST(one_replica_grows_to_three),
        TEST(two_replicas_grow_to_four),
        TEST(a_dead_node_is_replaced),
        TEST(a_move_survives_its_driver_but_cleanup_waits_for_it),
        TEST(a_new_owner_loses_its_disk_during_a_slow_move),
        TEST(anti_entropy_pauses_during_a_move),
        TEST(a_node_that_restarts_during_a_move_stays_unknown),
        TEST(empty_nodes_found_no_cluster_after_epoch_0),
        TEST(under_a_rate_large_values_come_one_by_one),
        TEST(a_node_that_every_quorum_needs_recovers_a_key_without_a_majority),
        TEST(a_recovery_ends_although_ascending_keys_come_faster_than_it_copies),
        TEST(a_move_waits_for_a_damaged_key_and_names_it),
        TEST(a_move_waits_for_a_full_disk_and_says_so),
        TEST(a_node_catches_up_without_changing_versions),
        TEST(an_idle_node_compares_no_more_with_more_peers),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
