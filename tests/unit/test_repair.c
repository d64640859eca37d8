/* test_repair.c - the repair engine, in simulated clusters without random faults. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "node/repair/repair_impl.h"
#include "node/replica/replica_impl.h"
#include "tests/lib/sim/script.h"

#define SECOND_US 1000000u
#define HOUR_US (3600 * 1000000ull)
#define WRITES_AT_ONCE 64u

/* --- fixture ------------------------------------------------------------------------------- */

/* Makes a cluster whose nodes know each other and vote. */
static struct sim *cluster_new(unsigned n_nodes, unsigned replication_factor)
{
    struct sim_opts opts = {
        .seed = 11,
        .n_nodes = n_nodes,
        .replication_factor = replication_factor,
        .net = {.delay_us = 1000},
        .clocks_apart_us = 1000,
        .repair = true,
        .scrub_us = 1000 * SECOND_US,
        .repair_timeout_ms = 1000,
    };
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    return s;
}

static void on_written(void *arg, struct write_result *res)
{
    unsigned *n_left = arg;

    assert_int_equal(res->err, 0);
    (*n_left)--;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur, (void)cur_value;
    if (ctx != NULL)
        return value_copy(span_str(ctx), &next->value);
    next->rec.flags = RECORD_TOMBSTONE;
    return 0;
}

/* Writes this value under the keys 000000 to n-1. NULL deletes them. */
static void write_keys(struct sim *s, struct sim_client *cl, unsigned n, const char *value)
{
    unsigned n_left = 0;

    for (unsigned i = 0; i < n; i++) {
        char key[16];
        struct write_args args = {.edit = edit, .ctx = (void *)(uintptr_t)value};

        (void)snprintf(key, sizeof key, "%06u", i);
        args.key = span_str(key);
        sim_use_key(s, args.key);
        n_left++;
        assert_non_null(client_write(cl->client, &args, on_written, &n_left));
        while (n_left >= WRITES_AT_ONCE)
            sim_step(s);
    }
    while (n_left > 0)
        sim_step(s);
}

static void wipe(struct sim *s, unsigned node)
{
    sim_node_crash(&s->nodes[node], 1000 * SECOND_US);
    sim_node_wipe(&s->nodes[node]);
}

/* --- assertions ---------------------------------------------------------------------------- */

/* Runs until all replicas hold the same. Returns how long that took. */
static uint64_t run_until_same(struct sim *s, uint64_t limit_us)
{
    uint64_t begin = s->now_us;
    struct err why = {""};

    while (!sim_converged(s, &why) && s->now_us < begin + limit_us)
        sim_run(s, SECOND_US / 20);
    assert_string_equal(why.msg, "");
    return s->now_us - begin;
}

static void assert_waits(struct sim *s, unsigned node, uint64_t us)
{
    sim_run(s, us);
    assert_true(sim_node_recovering(&s->nodes[node]));
}

static struct repair_progress progress_of(struct sim *s, unsigned node)
{
    struct repair_progress p;

    repair_get_progress(s->nodes[node].repair, &p);
    return p;
}

/* --- recovering ---------------------------------------------------------------------------- */

static void a_node_whose_clock_went_back_takes_a_higher_incarnation_than_before(void **state)
{
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);
    uint64_t before;

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 20, "a");
    before = replica_incarnation(s->nodes[0].replica);
    wipe(s, 0);
    s->nodes[0].clock.wall_base -= 5 * HOUR_US;
    sim_node_start(&s->nodes[0]);
    assert_true(replica_incarnation(s->nodes[0].replica) < before); /* else nothing is tested */
    run_until_same(s, 10 * SECOND_US);
    assert_true(replica_incarnation(s->nodes[0].replica) > before);
    sim_free(s);
}

static void of_five_replicas_three_others_are_enough_to_recover_and_two_are_not(void **state)
{
    struct sim *s = cluster_new(5, 5);
    struct sim_client *cl = sim_client_start(s, 5000);

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 20, "a");
    sim_node_crash(&s->nodes[3], 1000 * SECOND_US);
    sim_node_crash(&s->nodes[4], 1000 * SECOND_US);
    wipe(s, 0);
    sim_node_start(&s->nodes[0]);
    assert_waits(s, 0, 30 * SECOND_US);
    assert_non_null(strstr(progress_of(s, 0).waits_for, "node-04"));
    assert_non_null(strstr(progress_of(s, 0).waits_for, "node-05"));
    assert_null(strstr(progress_of(s, 0).waits_for, "node-02"));
    sim_node_start(&s->nodes[3]);
    sim_run(s, 3 * SECOND_US);
    assert_false(sim_node_recovering(&s->nodes[0]));
    assert_int_equal(progress_of(s, 0).n_done, 20);
    sim_node_start(&s->nodes[4]);
    run_until_same(s, 20 * SECOND_US);
    sim_free(s);
}

/* Counts the pages of keys that node 0 asks its peers for while it recovers. */
struct listing_watch {
    struct sim_tap tap;
    unsigned n_announced, n_unannounced; /* by whether both peers had stored its announcement */
};

static enum sim_fate watch_listings(struct sim_tap *tap, const struct sim_client *from,
                                    unsigned node, const struct message *m, bool is_answer)
{
    struct listing_watch *w = container_of(tap, struct listing_watch, tap);
    const struct sim_node *nodes = from->sim->nodes;
    uint64_t own;

    if (from->node != 0 || node == 0 || is_answer || m->kind != MSG_KEYS ||
        !sim_node_recovering(&nodes[0]))
        return SIM_DELIVER;
    own = replica_incarnation(nodes[0].replica);
    if (incarnations_whole(nodes[1].replica->incarnations, 0) == own &&
        incarnations_whole(nodes[2].replica->incarnations, 0) == own)
        w->n_announced++;
    else
        w->n_unannounced++;
    return SIM_DELIVER;
}

static void a_new_store_copies_only_after_its_peers_have_stored_its_announcement(void **state)
{
    struct listing_watch watch = {.tap.route = watch_listings};
    struct sim *s = cluster_new(3, 3);

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, sim_client_start(s, 5000), 5, "a");
    wipe(s, 0);
    s->tap = &watch.tap;
    sim_node_start(&s->nodes[0]);
    run_until_same(s, 10 * SECOND_US);
    assert_true(watch.n_announced > 0);
    assert_int_equal(watch.n_unannounced, 0);
    sim_free(s);
}

/* C responds as to a HELLO from before the announcement, which may be late. */
static void miss_announcements(struct exchange *x)
{
    if (x->request.kind == MSG_HELLO && x->request.recovering == NODE_ANNOUNCING &&
        x->node == script_node(x->script, 'C'))
        x->request.recovering = NODE_RECOVERING;
    exchange_serve(x, x->node);
}

static void a_peer_counts_only_once_it_has_stored_the_announcement(void **state)
{
    struct script sc;

    (void)state;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    script_do(&sc, HISTORY_SET, "ABC");
    sc.lie = miss_announcements;
    script_rule(&sc, (struct rule){.from = "C", .to = "B", .fate = SIM_RESET}); /* B would tell */
    script_wipe(&sc, 'A');
    assert_waits(sc.sim, 0, 10 * SECOND_US);
    sc.lie = NULL;
    script_await_voting(&sc, 'A');
    assert_true(script_fini(&sc, stderr));
}

static void two_wiped_nodes_are_no_new_cluster_while_the_third_is_only_down(void **state)
{
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 5, "a");
    sim_node_crash(&s->nodes[2], 1000 * SECOND_US);
    wipe(s, 0);
    wipe(s, 1);
    sim_node_start(&s->nodes[0]);
    sim_node_start(&s->nodes[1]);
    assert_waits(s, 0, 20 * SECOND_US);
    assert_waits(s, 1, 1);
    sim_node_start(&s->nodes[2]);
    assert_waits(s, 0, 20 * SECOND_US); /* two of three disks are lost: a person must decide */
    sim_free(s);
}

static void with_data_loss_accepted_what_one_node_has_left_is_taken(void **state)
{
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 30, "a");
    sim_node_crash(&s->nodes[1], 1000 * SECOND_US);
    wipe(s, 0);
    s->nodes[0].accept_data_loss = true;
    sim_node_start(&s->nodes[0]);
    assert_waits(s, 0, 8 * SECOND_US); /* it gives the others ten seconds to appear */
    sim_run(s, 5 * SECOND_US);
    assert_false(sim_node_recovering(&s->nodes[0]));
    assert_int_equal(progress_of(s, 0).n_done, 30);
    sim_node_start(&s->nodes[1]);
    run_until_same(s, 20 * SECOND_US);
    sim_free(s);
}

static void with_data_loss_accepted_the_newest_that_is_left_is_taken(void **state)
{
    struct sim *s = cluster_new(5, 5);
    struct sim_client *cl = sim_client_start(s, 5000);

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 10, "a");
    run_until_same(s, 20 * SECOND_US);
    sim_node_crash(&s->nodes[1], 1000 * SECOND_US);
    write_keys(s, cl, 10, "b");
    sim_run(s, SECOND_US);
    sim_node_crash(&s->nodes[3], 1000 * SECOND_US);
    sim_node_crash(&s->nodes[4], 1000 * SECOND_US);
    wipe(s, 0);
    /* Nodes 1 and 2 are left, and cannot reach each other: node 1 still has the old values. */
    sim_node_start(&s->nodes[1]);
    s->nodes[1].agent->cut_to[2] = s->nodes[2].agent->cut_to[1] = UINT64_MAX;
    s->nodes[0].accept_data_loss = true;
    sim_node_start(&s->nodes[0]);
    while (sim_node_recovering(&s->nodes[0]))
        sim_step(s);
    for (unsigned i = 0; i < s->n_keys; i++) {
        struct ballot newest = sim_disk_version(s->nodes[2].disk, s->keys[i]);

        assert_int_equal(ballot_cmp(sim_disk_version(s->nodes[0].disk, s->keys[i]), newest), 0);
        assert_true(ballot_cmp(sim_disk_version(s->nodes[1].disk, s->keys[i]), newest) < 0);
    }
    sim_free(s);
}

static void with_data_loss_accepted_the_last_node_that_is_left_may_still_restart(void **state)
{
    enum { N = 500 };
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, N, "a");
    run_until_same(s, 20 * SECOND_US);
    sim_node_crash(&s->nodes[1], 1000 * SECOND_US);
    wipe(s, 0);
    s->nodes[0].accept_data_loss = true;
    sim_node_start(&s->nodes[0]);
    while (progress_of(s, 0).n_done < N / 2)
        sim_step(s);
    assert_true(sim_node_recovering(&s->nodes[0]));
    sim_node_crash(&s->nodes[2], 5 * SECOND_US);
    while (sim_node_recovering(&s->nodes[0]))
        sim_step(s);
    for (unsigned i = 0; i < s->n_keys; i++)
        assert_false(ballot_is_none(sim_disk_version(s->nodes[0].disk, s->keys[i])));
    sim_free(s);
}

/* No store is whole any more, so each key must be settled by the stores of a majority. */
static void after_all_lost_power_a_majority_must_be_told_to_go_on(void **state)
{
    struct sim_opts opts = {
        .seed = 11,
        .n_nodes = 3,
        .replication_factor = 3,
        .net = {.delay_us = 1000},
        .clocks_apart_us = 1000,
        .repair = true,
        .sync_us = SECOND_US,
        .scrub_us = 1000 * SECOND_US,
        .repair_timeout_ms = 1000,
    };
    struct sim_client *cl;
    struct sim *s;

    (void)state;
    assert_int_equal(sim_new(&opts, &s), 0);
    cl = sim_client_start(s, 5000);
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 20, "a");
    sim_run(s, 2 * SECOND_US);
    for (unsigned i = 0; i < 3; i++) {
        sim_node_crash(&s->nodes[i], 1000 * SECOND_US);
        sim_node_lose_power(&s->nodes[i]);
    }
    for (unsigned i = 0; i < 3; i++)
        sim_node_start(&s->nodes[i]);
    assert_waits(s, 0, 30 * SECOND_US);
    s->nodes[0].accept_data_loss = true;
    sim_node_crash(&s->nodes[0], 1000);
    assert_waits(s, 1, 30 * SECOND_US);
    assert_false(sim_node_recovering(&s->nodes[0]));
    assert_true(sim_node_recovering(&s->nodes[2]));
    s->nodes[1].accept_data_loss = true;
    sim_node_crash(&s->nodes[1], 1000);
    run_until_same(s, 30 * SECOND_US);
    for (unsigned i = 0; i < s->n_keys; i++)
        assert_false(ballot_is_none(sim_disk_version(s->nodes[2].disk, s->keys[i])));
    sim_free(s);
}

/*
 * Damages the record, not only the value, and restarts the node. The node then no longer knows that
 * it promised nothing above the lost version, so it cannot take that version again.
 */
static void damage_record(struct sim *s, unsigned node, struct span key)
{
    while (!ballot_is_none(sim_disk_version(s->nodes[node].disk, key)))
        sim_disk_damage(s->nodes[node].disk, key);
    sim_node_crash(&s->nodes[node], 1000);
}

/*
 * Makes a cluster in which node 0 has lost its disk, and the record of key 3 is damaged on node 1
 * or, with `everywhere`, on all others.
 */
static struct sim *cluster_with_damage(unsigned n_nodes, bool everywhere)
{
    struct sim *s = cluster_new(n_nodes, n_nodes);
    struct sim_client *cl = sim_client_start(s, 5000);

    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 10, "a");
    run_until_same(s, 20 * SECOND_US);
    wipe(s, 0);
    for (unsigned i = 1; i < (everywhere ? n_nodes : 2); i++)
        damage_record(s, i, span_str("000003"));
    sim_node_start(&s->nodes[0]);
    return s;
}

static void accept_loss(struct sim *s, unsigned node)
{
    s->nodes[node].accept_data_loss = true;
    sim_node_crash(&s->nodes[node], 1000);
    sim_run(s, 90 * SECOND_US);
    assert_false(sim_node_recovering(&s->nodes[node]));
    assert_int_equal(progress_of(s, node).n_done, 10);
}

static void a_key_that_too_few_others_can_read_holds_a_recovery_up_and_is_named(void **state)
{
    (void)state;
    for (unsigned n = 2; n <= 3; n++) {
        struct sim *s = cluster_with_damage(n, false);
        struct repair_progress p;

        assert_waits(s, 0, 60 * SECOND_US);
        p = progress_of(s, 0);
        assert_int_equal(p.n_done, 9);
        assert_non_null(strstr(p.waits_for, "key 000003"));
        assert_non_null(strstr(p.waits_for, "this node's record of the key is damaged"));
        sim_free(s);
    }
}

static void with_data_loss_accepted_the_one_good_copy_of_a_damaged_key_is_taken(void **state)
{
    struct sim *s = cluster_with_damage(3, false);

    (void)state;
    assert_waits(s, 0, 30 * SECOND_US);
    accept_loss(s, 0);
    assert_false(ballot_is_none(sim_disk_version(s->nodes[0].disk, span_str("000003"))));
    run_until_same(s, 20 * SECOND_US); /* a majority can now heal the damaged one */
    sim_free(s);
}

static void with_data_loss_accepted_a_key_that_nobody_can_read_is_given_up(void **state)
{
    (void)state;
    for (unsigned n = 2; n <= 3; n++) {
        struct sim *s = cluster_with_damage(n, true);
        struct record_copy rec = {0};
        struct buf value = {0};

        assert_waits(s, 0, 30 * SECOND_US);
        accept_loss(s, 0);
        if (n == 2) { /* a tombstone then replaces the only damaged record */
            assert_true(sim_disk_get(s->nodes[0].disk, span_str("000003"), &rec, &value));
            assert_true(rec.rec.flags & RECORD_TOMBSTONE);
        } else {
            assert_true(ballot_is_none(sim_disk_version(s->nodes[0].disk, span_str("000003"))));
        }
        record_copy_fini(&rec);
        buf_fini(&value);
        sim_free(s);
    }
}

static void a_damaged_one_of_two_records_is_repaired_from_the_other(void **state)
{
    struct sim *s = cluster_new(2, 2);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct record_copy rec = {0};
    struct buf value = {0};

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 10, "a");
    run_until_same(s, 20 * SECOND_US);
    damage_record(s, 1, span_str("000003"));
    sim_run(s, 30 * SECOND_US);
    assert_true(sim_disk_get(s->nodes[1].disk, span_str("000003"), &rec, &value));
    assert_true(span_eq(buf_span(&value), span_str("a")));
    record_copy_fini(&rec);
    buf_fini(&value);
    sim_free(s);
}

static void on_read(void *arg, struct read_result *res)
{
    *(int *)arg = res->err;
}

static void a_reader_ends_the_long_rest_of_a_repair_after_an_outage(void **state)
{
    struct sim *s = cluster_new(2, 2);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct read_args args = {.key = span_str("000003")};
    int err = 1;

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 10, "a");
    run_until_same(s, 20 * SECOND_US);
    sim_node_crash(&s->nodes[0], 70 * SECOND_US);
    damage_record(s, 1, args.key);
    sim_run(s, 5 * SECOND_US);
    assert_non_null(client_read(cl->client, &args, on_read, &err));
    sim_run(s, 70 * SECOND_US);
    assert_true(err < 0);
    assert_non_null(client_read(cl->client, &args, on_read, &err));
    sim_run(s, 10 * SECOND_US);
    assert_false(ballot_is_none(sim_disk_version(s->nodes[1].disk, args.key)));
    sim_free(s);
}

/* --- comparing and mending ----------------------------------------------------------------- */

static void what_a_node_missed_is_copied_once(void **state)
{
    enum { N = 1500 };
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct repair_progress sum;

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, N, "a");
    run_until_same(s, 20 * SECOND_US);
    sim_node_crash(&s->nodes[2], 1000 * SECOND_US);
    write_keys(s, cl, N, "b");
    sim_node_start(&s->nodes[2]);
    run_until_same(s, 60 * SECOND_US);
    sim_run(s, SECOND_US); /* a repair is counted when its response arrives */
    sim_repaired(s, &sum);
    assert_int_equal(sum.n_mended, N);
    assert_int_equal(progress_of(s, 2).keys_copied, N);
    assert_int_equal(progress_of(s, 2).bytes_copied, N);
    assert_int_equal(sum.n_failed, 0);
    sim_free(s);
}

/* Holds the responses to node 2's READs, and notes its first RESTORE. */
struct restore_watch {
    struct sim_tap tap;
    bool holds;
    uint32_t budget_ms;
};

static enum sim_fate watch_restores(struct sim_tap *tap, const struct sim_client *from,
                                    unsigned node, const struct message *m, bool is_answer)
{
    struct restore_watch *w = container_of(tap, struct restore_watch, tap);

    if (from->node == 2 && m->kind == MSG_ACCEPT && (m->flags & MSG_RESTORE) && w->budget_ms == 0)
        w->budget_ms = m->budget_ms;
    if (from->node == 2 && node != 2 && m->kind == MSG_READ && is_answer && w->holds)
        return SIM_HOLD;
    /* The peers must not bring the key themselves. */
    return from->node != 2 && node == 2 && m->kind == MSG_ACCEPT ? SIM_RESET : SIM_DELIVER;
}

static void in_anti_entropy_the_deadline_of_a_restore_counts_from_its_read(void **state)
{
    struct restore_watch watch = {.tap.route = watch_restores, .holds = true};
    struct sim *s = cluster_new(3, 3);
    struct sim_node *late = &s->nodes[2];

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    sim_node_crash(late, 1000 * SECOND_US);
    write_keys(s, sim_client_start(s, 5000), 1, "a");
    s->tap = &watch.tap;
    sim_node_start(late);
    for (unsigned i = 0; late->agent->n_held == 0; i++) {
        assert_true(i < 600);
        sim_run(s, SECOND_US / 10);
    }
    sim_run(s, SECOND_US);
    watch.holds = false;
    sim_client_release(late->agent, 0, SIM_DELIVER);
    sim_client_release(late->agent, 1, SIM_DELIVER);
    run_until_same(s, 10 * SECOND_US);
    assert_in_range(watch.budget_ms, 1, REPAIR_TIMEOUT_MS - 1000);
    sim_free(s);
}

static unsigned n_peers_in_state(struct sim *s, enum copies_state state)
{
    return (repair_get_copies(s->nodes[2].repair, 0).state == state) +
           (repair_get_copies(s->nodes[2].repair, 1).state == state);
}

static void one_lacking_key_makes_the_state_of_all_peers_unknown(void **state)
{
    struct restore_watch watch = {.tap.route = watch_restores};
    struct sim *s = cluster_new(3, 3);

    (void)state;
    sim_run(s, 20 * SECOND_US);
    s->tap = &watch.tap;
    write_keys(s, sim_client_start(s, 5000), 1, "a");
    assert_int_equal(n_peers_in_state(s, COPIES_COMPLETE), 2);
    for (uint64_t end_us = s->now_us + 20 * SECOND_US; n_peers_in_state(s, COPIES_COMPLETE) == 2;) {
        assert_true(s->now_us < end_us);
        sim_step(s);
    }
    assert_int_equal(n_peers_in_state(s, COPIES_UNKNOWN), 2);
    run_until_same(s, 10 * SECOND_US);
    sim_run(s, 20 * SECOND_US);
    assert_int_equal(n_peers_in_state(s, COPIES_COMPLETE), 2);
    sim_free(s);
}

static uint64_t root_digest(struct sim *s, unsigned node, unsigned peer)
{
    return digests_root(replica_digests(s->nodes[node].replica), peer);
}

static void a_node_that_has_all_of_a_peer_reports_complete_and_the_difference(void **state)
{
    struct restore_watch watch = {.tap.route = watch_restores};
    struct sim *s = cluster_new(3, 3);
    struct peer_copies copies;

    (void)state;
    sim_run(s, 20 * SECOND_US);
    s->tap = &watch.tap;
    sim_disk_set_full(s->nodes[2].disk, true);
    write_keys(s, sim_client_start(s, 5000), 1, "a");
    sim_run(s, 60 * SECOND_US);
    assert_int_equal(n_peers_in_state(s, COPIES_COMPLETE), 0);
    copies = repair_get_copies(s->nodes[0].repair, 2);
    assert_int_equal(copies.state, COPIES_COMPLETE);
    assert_int_not_equal(copies.difference, 0);
    assert_int_equal(copies.difference, root_digest(s, 0, 2) ^ root_digest(s, 2, 0));

    sim_disk_set_full(s->nodes[2].disk, false);
    run_until_same(s, 120 * SECOND_US);
    sim_run(s, 120 * SECOND_US);
    assert_int_equal(n_peers_in_state(s, COPIES_COMPLETE), 2);
    assert_int_equal(repair_get_copies(s->nodes[0].repair, 2).difference, 0);
    sim_free(s);
}

static void a_node_that_cannot_copy_a_key_reports_missing(void **state)
{
    struct restore_watch watch = {.tap.route = watch_restores};
    struct sim *s = cluster_new(3, 3);

    (void)state;
    sim_run(s, 20 * SECOND_US);
    s->tap = &watch.tap;
    sim_disk_set_full(s->nodes[2].disk, true);
    write_keys(s, sim_client_start(s, 5000), 1, "a");
    sim_run(s, 60 * SECOND_US);
    assert_int_equal(n_peers_in_state(s, COPIES_MISSING), 2);
    sim_disk_set_full(s->nodes[2].disk, false);
    sim_run(s, 300 * SECOND_US);
    assert_int_equal(n_peers_in_state(s, COPIES_COMPLETE), 2);
    sim_free(s);
}

/* Node 2 misses all writes, and no node can list keys. */
static enum sim_fate fail_listings(struct sim_tap *tap, const struct sim_client *from,
                                   unsigned node, const struct message *m, bool is_answer)
{
    (void)tap, (void)from, (void)is_answer;
    return m->kind == MSG_KEYS || (node == 2 && m->kind == MSG_ACCEPT) ? SIM_RESET : SIM_DELIVER;
}

static void a_node_that_differs_and_cannot_list_reports_failing(void **state)
{
    struct sim_tap tap = {.route = fail_listings};
    struct sim *s = cluster_new(3, 3);

    (void)state;
    sim_run(s, 20 * SECOND_US);
    s->tap = &tap;
    sim_run(s, 60 * SECOND_US);
    assert_int_equal(n_peers_in_state(s, COPIES_COMPLETE), 2);
    write_keys(s, sim_client_start(s, 5000), 1, "a");
    sim_run(s, 60 * SECOND_US);
    assert_int_equal(n_peers_in_state(s, COPIES_FAILING), 2);
    s->tap = NULL;
    sim_run(s, 300 * SECOND_US);
    assert_int_equal(n_peers_in_state(s, COPIES_COMPLETE), 2);
    sim_free(s);
}

static void a_full_node_copies_tombstones_while_values_wait(void **state)
{
    struct restore_watch watch = {.tap.route = watch_restores};
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);

    (void)state;
    write_keys(s, cl, 20, "a");
    run_until_same(s, 20 * SECOND_US);
    s->tap = &watch.tap;
    sim_disk_set_full(s->nodes[2].disk, true);
    write_keys(s, cl, 20, "bb");
    sim_run(s, 300 * SECOND_US);
    assert_int_equal(progress_of(s, 2).n_missing, 20);
    write_keys(s, cl, 10, NULL);
    sim_run(s, 120 * SECOND_US);
    for (unsigned i = 0; i < 20; i++) {
        int order = ballot_cmp(sim_disk_version(s->nodes[2].disk, s->keys[i]),
                               sim_disk_version(s->nodes[0].disk, s->keys[i]));

        assert_int_equal(order == 0, i < 10);
    }
    sim_free(s);
}

static void a_quiet_cluster_compares_but_mends_nothing(void **state)
{
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct repair_progress before, after;

    (void)state;
    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, 50, "a");
    run_until_same(s, 20 * SECOND_US);
    sim_run(s, 10 * SECOND_US);
    sim_repaired(s, &before);
    sim_run(s, 60 * SECOND_US);
    sim_repaired(s, &after);
    assert_in_range(after.n_compared - before.n_compared, 6 * 11, 6 * 13); /* 2 each, every 5 s */
    assert_int_equal(after.n_mended, before.n_mended);
    assert_true(progress_of(s, 0).last_same_us > 0);
    sim_free(s);
}

/* Times the requests that node 2 sends in its first walk of several pages. */
struct walk_timer {
    struct sim_tap tap;
    struct sim *s;
    enum message_kind kind;
    unsigned node; /* whose keys it walks */
    unsigned n_pages, n_wanted;
    uint64_t first_us, last_us;
};

enum { WALK_PAGES = 4, WALK_KEYS = 6000, SCAN_PAGES = 4, SCAN_KEYS = 4200 };

static enum sim_fate time_walk(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                               const struct message *m, bool is_answer)
{
    struct walk_timer *t = container_of(tap, struct walk_timer, tap);

    if (m->kind != t->kind || is_answer || from != t->s->nodes[2].agent || node != t->node ||
        t->n_pages == t->n_wanted)
        return SIM_DELIVER;
    t->last_us = t->s->now_us;
    if (m->start_after.len == 0) {
        t->first_us = t->last_us;
        t->n_pages = 0;
    }
    t->n_pages++;
    return SIM_DELIVER;
}

/* Starts node 2, which has crashed, and returns the simulated time of its walk. */
static uint64_t time_restart(struct walk_timer t, struct sim_client *cl, bool is_busy)
{
    struct sim *s = t.s;

    t.tap.route = time_walk;
    s->tap = &t.tap;
    sim_node_start(&s->nodes[2]);
    for (uint64_t end_us = s->now_us + 60ULL * SECOND_US; t.n_pages < t.n_wanted;) {
        assert_true(s->now_us < end_us);
        if (is_busy)
            write_keys(s, cl, WRITES_AT_ONCE, "b");
        sim_run(s, SECOND_US / 20);
    }
    s->tap = NULL;
    return t.last_us - t.first_us;
}

static uint64_t comparison_us(bool is_busy)
{
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct walk_timer t = {.s = s, .kind = MSG_KEYS, .node = 0, .n_wanted = WALK_PAGES};
    uint64_t took_us;

    run_until_same(s, 10 * SECOND_US);
    sim_node_crash(&s->nodes[2], 1000 * SECOND_US);
    write_keys(s, cl, WALK_KEYS, "a");
    sim_run(s, 5 * SECOND_US);
    took_us = time_restart(t, cl, is_busy);
    run_until_same(s, 60 * SECOND_US);
    sim_free(s);
    return took_us;
}

static void a_walk_over_the_keys_yields_to_clients(void **state)
{
    (void)state;
    assert_true(comparison_us(true) > 4 * comparison_us(false));
}

static uint64_t dead_scan_us(bool is_busy)
{
    struct sim *s = cluster_new(3, 3);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct walk_timer t = {.s = s, .kind = MSG_LIST, .node = 2, .n_wanted = SCAN_PAGES};
    uint64_t took_us;

    run_until_same(s, 10 * SECOND_US);
    write_keys(s, cl, SCAN_KEYS, NULL);
    sim_run(s, SECOND_US);
    sim_node_crash(&s->nodes[2], 1000 * SECOND_US);
    took_us = time_restart(t, cl, is_busy);
    sim_free(s);
    return took_us;
}

static void a_scan_for_dead_ranges_yields_to_clients(void **state)
{
    (void)state;
    assert_true(dead_scan_us(true) > 3 * dead_scan_us(false));
}

/* --- tombstones ---------------------------------------------------------------------------- */

#define TOMBSTONE_AGE_US (20 * SECOND_US)

static unsigned count_tombstones(struct sim *s)
{
    unsigned n = 0;

    for (unsigned node = 0; node < s->opts.n_nodes; node++)
        n += !ballot_is_none(sim_disk_version(s->nodes[node].disk, s->keys[0]));
    return n;
}

/* Makes a cluster that scrubs often, and whose three nodes have just got a tombstone. */
static struct sim *cluster_with_tombstone(void)
{
    struct sim_opts opts = {
        .seed = 11,
        .n_nodes = 3,
        .replication_factor = 3,
        .net = {.delay_us = 1000},
        .clocks_apart_us = 1000,
        .repair = true,
        .scrub_us = SECOND_US,
        .tombstone_age_us = TOMBSTONE_AGE_US,
        .repair_timeout_ms = 1000,
    };
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    sim_run(s, 2 * TOMBSTONE_AGE_US);
    write_keys(s, sim_client_start(s, 5000), 1, NULL);
    sim_run(s, SECOND_US);
    assert_int_equal(count_tombstones(s), 3);
    return s;
}

/* The first check waits for that age, and the second follows after as long again. */
static void only_a_tombstone_older_than_the_age_is_dropped(void **state)
{
    struct sim *s = cluster_with_tombstone();

    (void)state;
    sim_run(s, 2 * TOMBSTONE_AGE_US - 2 * SECOND_US);
    assert_int_equal(count_tombstones(s), 3);
    sim_run(s, TOMBSTONE_AGE_US);
    assert_int_equal(count_tombstones(s), 0);
    sim_free(s);
}

static enum sim_fate stall_recovery(struct sim_tap *tap, const struct sim_client *from,
                                    unsigned node, const struct message *m, bool is_answer)
{
    (void)tap, (void)node, (void)is_answer;
    return m->kind == MSG_KEYS && from->node != SIM_NO_NODE &&
                   sim_node_recovering(&from->sim->nodes[from->node])
               ? SIM_HOLD
               : SIM_DELIVER;
}

/* The recovery begins before the tombstone's first check, or between its two. */
static void no_tombstone_is_dropped_while_one_of_its_replicas_recovers(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 2; i++) {
        struct sim_tap tap = {.route = stall_recovery};
        struct sim *s = cluster_with_tombstone();
        unsigned node = ring_replicas(s->ring, s->keys[0])[1]; /* the first one does the checks */

        sim_run(s, i * TOMBSTONE_AGE_US * 3 / 2);
        s->tap = &tap;
        wipe(s, node);
        sim_node_start(&s->nodes[node]);
        assert_waits(s, node, 4 * TOMBSTONE_AGE_US);
        assert_int_equal(count_tombstones(s), 2);
        s->tap = NULL;
        sim_run(s, 4 * TOMBSTONE_AGE_US);
        assert_int_equal(count_tombstones(s), 0);
        sim_free(s);
    }
}

/* Each look at one costs as much as a read. */
static void while_a_replica_is_down_nobody_looks_after_old_tombstones(void **state)
{
    struct sim *s = cluster_new(3, 3);
    struct repair *rp = s->nodes[0].repair;
    char key[12];

    (void)state;
    sim_run(s, 10 * SECOND_US);
    sim_node_crash(&s->nodes[2], 1000 * SECOND_US);
    sim_run(s, 10 * SECOND_US);
    for (unsigned i = 0; i < 100000; i++) {
        (void)snprintf(key, sizeof(key), "%u", i);
        repair_tombstone(rp, span_str(key), (struct ballot){1, 1, 0});
    }
    assert_true(repair_has_room(rp));
    sim_free(s);
}

static void while_there_is_room_no_old_tombstone_is_turned_away(void **state)
{
    struct sim *s = cluster_new(3, 3);
    struct repair *rp = s->nodes[0].repair;
    uint64_t len = 0;
    char key[KEY_LEN_MAX + 1];

    (void)state;
    sim_run(s, 10 * SECOND_US); /* until it has heard that the others are there */
    memset(key, 'k', KEY_LEN_MAX);
    key[KEY_LEN_MAX] = '\0';
    for (unsigned i = 0; repair_has_room(rp); i++) {
        (void)snprintf(key + KEY_LEN_MAX - 6, 7, "%06u", i);
        repair_tombstone(rp, span_str(key), (struct ballot){1, 1, 0});
        len += KEY_LEN_MAX;
        assert_true(len <= 16u << 20); /* repair keeps no more in memory */
    }
    assert_true(len > 1u << 20);
    sim_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_node_whose_clock_went_back_takes_a_higher_incarnation_than_before),
        cmocka_unit_test(of_five_replicas_three_others_are_enough_to_recover_and_two_are_not),
        cmocka_unit_test(a_new_store_copies_only_after_its_peers_have_stored_its_announcement),
        cmocka_unit_test(a_peer_counts_only_once_it_has_stored_the_announcement),
        cmocka_unit_test(two_wiped_nodes_are_no_new_cluster_while_the_third_is_only_down),
        cmocka_unit_test(with_data_loss_accepted_what_one_node_has_left_is_taken),
        cmocka_unit_test(with_data_loss_accepted_the_newest_that_is_left_is_taken),
        cmocka_unit_test(with_data_loss_accepted_the_last_node_that_is_left_may_still_restart),
        cmocka_unit_test(after_all_lost_power_a_majority_must_be_told_to_go_on),
        cmocka_unit_test(a_key_that_too_few_others_can_read_holds_a_recovery_up_and_is_named),
        cmocka_unit_test(with_data_loss_accepted_the_one_good_copy_of_a_damaged_key_is_taken),
        cmocka_unit_test(with_data_loss_accepted_a_key_that_nobody_can_read_is_given_up),
        cmocka_unit_test(a_damaged_one_of_two_records_is_repaired_from_the_other),
        cmocka_unit_test(a_reader_ends_the_long_rest_of_a_repair_after_an_outage),
        cmocka_unit_test(what_a_node_missed_is_copied_once),
        cmocka_unit_test(in_anti_entropy_the_deadline_of_a_restore_counts_from_its_read),
        cmocka_unit_test(one_lacking_key_makes_the_state_of_all_peers_unknown),
        cmocka_unit_test(a_node_that_has_all_of_a_peer_reports_complete_and_the_difference),
        cmocka_unit_test(a_node_that_cannot_copy_a_key_reports_missing),
        cmocka_unit_test(a_node_that_differs_and_cannot_list_reports_failing),
        cmocka_unit_test(a_full_node_copies_tombstones_while_values_wait),
        cmocka_unit_test(a_quiet_cluster_compares_but_mends_nothing),
        cmocka_unit_test(a_walk_over_the_keys_yields_to_clients),
        cmocka_unit_test(a_scan_for_dead_ranges_yields_to_clients),
        cmocka_unit_test(only_a_tombstone_older_than_the_age_is_dropped),
        cmocka_unit_test(no_tombstone_is_dropped_while_one_of_its_replicas_recovers),
        cmocka_unit_test(while_a_replica_is_down_nobody_looks_after_old_tombstones),
        cmocka_unit_test(while_there_is_room_no_old_tombstone_is_turned_away),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
