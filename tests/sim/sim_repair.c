/*
 * sim_repair.c - nothing acknowledged is lost while disks get lost, records get damaged and
 * tombstones are dropped. When all faults are over, every replica of every key comes to hold the
 * same.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/sim/batch.h"
#include "tests/lib/unit/edits.h"

#define SECOND_US 1000000u

/* What a test is about must happen in its batch. A few schedules may lack it. */
static void assert_happened(const struct totals *t, uint64_t n)
{
    assert_true(n > 0 || t->n_schedules < 50);
}

static struct schedule troubled(unsigned n_nodes, unsigned replication_factor)
{
    return (struct schedule){.n_nodes = n_nodes,
                             .replication_factor = replication_factor,
                             .faults = CHAOS_ALL,
                             .repair = true};
}

static void the_same_seed_gives_the_same_run(void **state)
{
    struct schedule sc = troubled(3, 3);
    uint64_t first = schedule_first_seed(1);

    (void)state;
    for (sc.seed = first; sc.seed < first + 20; sc.seed++) {
        struct schedule_result once, again;

        schedule_run(&sc, stderr, &once);
        schedule_run(&sc, stderr, &again);
        assert_int_equal(once.trace, again.trace);
        assert_memory_equal(once.n_outcomes, again.n_outcomes, sizeof once.n_outcomes);
    }
}

static void three_nodes_lose_disks_and_nothing_else(void **state)
{
    struct totals t = batch_run(troubled(3, 3), 500);

    (void)state;
    assert_happened(&t, t.n_wiped);
    assert_happened(&t, t.n_damaged);
    assert_happened(&t, t.repaired.n_mended);
    assert_happened(&t, t.repaired.n_healed);
}

static void three_copies_on_five_nodes_survive_lost_disks(void **state)
{
    struct totals t = batch_run(troubled(5, 3), 100);

    (void)state;
    assert_happened(&t, t.n_wiped);
}

static void five_copies_survive_two_lost_disks(void **state)
{
    struct totals t = batch_run(troubled(5, 5), 100);

    (void)state;
    assert_happened(&t, t.most_wiped == 2);
}

static void two_copies_survive_one_lost_disk(void **state)
{
    struct totals t = batch_run(troubled(3, 2), 100);

    (void)state;
    assert_happened(&t, t.n_wiped);
}

static void large_values_survive_lost_disks_and_damage(void **state)
{
    struct schedule sc = troubled(3, 3);
    struct totals t;

    (void)state;
    sc.padding = INLINE_VALUE_MAX + 1;
    t = batch_run(sc, 50);
    assert_happened(&t, t.n_wiped);
    assert_happened(&t, t.n_damaged);
}

static void a_loss_of_power_loses_nothing_that_others_have(void **state)
{
    struct schedule sc = troubled(3, 3);
    struct totals t;

    (void)state;
    sc.everysec = true;
    t = batch_run(sc, 200);
    assert_happened(&t, t.n_power_lost);
}

static void what_was_begun_before_a_restart_may_end_after_it(void **state)
{
    struct schedule three = troubled(3, 3), five = troubled(5, 5);

    (void)state;
    three.shape = five.shape = SHAPE_LATE;
    batch_run(three, 150);
    batch_run(five, 50);
    three.everysec = true;
    batch_run(three, 100);
}

static void incarnations_that_never_voted_supersede_no_voting_one(void **state)
{
    struct schedule three = troubled(3, 3), five = troubled(5, 5);
    struct totals t;

    (void)state;
    three.shape = five.shape = SHAPE_LIVES;
    three.faults = five.faults = CHAOS_WIPE | CHAOS_SET_CLOCK | CHAOS_CRASH_NODE;
    t = batch_run(three, 150);
    assert_happened(&t, t.n_wiped);
    t = batch_run(five, 50);
    assert_happened(&t, t.n_wiped);
}

static void dropped_tombstones_bring_nothing_back(void **state)
{
    struct schedule sc = troubled(3, 3);
    struct totals t;

    (void)state;
    sc.shape = SHAPE_DROPS;
    t = batch_run(sc, 200);
    assert_happened(&t, t.repaired.n_dropped);
}

static void without_trouble_every_operation_succeeds(void **state)
{
    struct schedule sc = troubled(3, 3);

    (void)state;
    sc.quiet = true;
    batch_run(sc, 50);
}

static void with_one_node_of_three_losing_all_every_operation_succeeds(void **state)
{
    struct schedule sc = troubled(3, 3);
    struct totals t;

    (void)state;
    sc.one_in_trouble = true;
    sc.faults &= ~(unsigned)(CHAOS_FREEZE_CLIENT | CHAOS_KILL_CLIENT);
    t = batch_run(sc, 100);
    assert_happened(&t, t.n_wiped);
}

/* --- more than a minority is lost ------------------------------------------------------------ */

struct asked {
    int err, n_left;
    bool live, has_child;
};

static void on_read(void *arg, struct read_result *res)
{
    struct asked *a = arg;

    a->err = res->err;
    a->live = record_is_live(&res->rec.rec);
    a->has_child = res->has_child;
    a->n_left--;
}

static struct asked ask_with(struct sim *s, struct sim_client *cl, const struct read_args *args)
{
    struct asked a = {.n_left = 1};

    assert_non_null(client_read(cl->client, args, on_read, &a));
    while (a.n_left > 0)
        sim_step(s);
    return a;
}

static struct asked ask(struct sim *s, struct sim_client *cl, struct span key)
{
    struct read_args args = {.key = key, .want_value = true, .length = READ_ALL};

    return ask_with(s, cl, &args);
}

static struct sim *calm_cluster_with(unsigned n_nodes, unsigned replication_factor, uint64_t seed)
{
    struct sim_opts opts = {
        .seed = seed,
        .n_nodes = n_nodes,
        .replication_factor = replication_factor,
        .net = {.delay_us = 1000},
        .repair = true,
        .scrub_us = SECOND_US,
        .repair_timeout_ms = 1000,
    };
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    return s;
}

static struct sim *calm_cluster_of(unsigned n_nodes, uint64_t seed)
{
    return calm_cluster_with(n_nodes, n_nodes, seed);
}

static struct sim *calm_cluster(uint64_t seed)
{
    return calm_cluster_of(3, seed);
}

static void lose_disks(struct sim *s, unsigned n)
{
    for (unsigned i = 0; i < n; i++) {
        sim_node_crash(&s->nodes[i], 1000);
        sim_node_wipe(&s->nodes[i]);
    }
}

static void a_cluster_that_lost_its_majority_waits_and_does_not_lie(void **state)
{
    struct workload_opts opts = {.n_clients = 1,
                                 .n_actors = 1,
                                 .n_keys = 1,
                                 .n_ops = 4,
                                 .kinds = 1u << HISTORY_SET,
                                 .timeout_ms = 1000};
    struct sim *s = calm_cluster(7);
    struct workload w;
    struct err why;

    (void)state;
    workload_start(&w, s, &opts);
    workload_finish(&w);
    while (!sim_converged(s, &why))
        sim_run(s, SECOND_US);
    lose_disks(s, 2);
    for (unsigned i = 0; i < 20; i++) {
        struct asked a;

        sim_run(s, SECOND_US);
        a = ask(s, s->clients[0], workload_key(&w, 0));
        assert_int_equal(a.err, -EHOSTDOWN);
        assert_true(sim_node_recovering(&s->nodes[0]));
        assert_true(sim_node_recovering(&s->nodes[1]));
    }
    for (unsigned i = 0; i < 2; i++) { /* an operator accepts the loss */
        s->nodes[i].accept_data_loss = true;
        sim_node_crash(&s->nodes[i], 1000);
    }
    for (unsigned i = 0; i < 60 && !sim_converged(s, &why); i++)
        sim_run(s, SECOND_US);
    assert_true(sim_converged(s, &why));
    assert_true(ask(s, s->clients[0], workload_key(&w, 0)).live); /* the remaining node had it */
    sim_free(s);
    workload_fini(&w);
}

/* --- two incarnations of one node ------------------------------------------------------------ */

static void run_until_same(struct sim *s)
{
    struct err why;

    for (unsigned i = 0; i < 60 && !sim_converged(s, &why); i++)
        sim_run(s, SECOND_US);
    assert_true(sim_converged(s, &why));
}

/*
 * Node 1 hears of an incarnation of node 0 that ended before it voted. Until node 1 gives that one
 * up, clients throw away what node 0 answers, and a node that recovers meanwhile waits.
 */
static void a_life_that_never_voted_is_given_up_when_one_that_votes_goes_on(void **state)
{
    struct sim *s = calm_cluster(11);
    uint64_t own = replica_incarnation(s->nodes[0].replica);
    struct answer dead = {.kind = ANS_HELLO, .recovering = NODE_RECOVERING};

    (void)state;
    dead.incarnation = own + (UINT64_C(1) << 40);
    assert_int_equal(replica_learn(s->nodes[1].replica, 0, &dead), 0);
    sim_node_crash(&s->nodes[2], 1000);
    sim_node_wipe(&s->nodes[2]);
    run_until_same(s);
    assert_true(replica_incarnation(s->nodes[0].replica) == own);
    assert_true(replica_votes(s->nodes[0].replica));
    assert_true(replica_votes(s->nodes[2].replica));

    lose_disks(s, 1); /* the next incarnation is above both */
    run_until_same(s);
    assert_true(replica_incarnation(s->nodes[0].replica) > dead.incarnation);
    sim_free(s);
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur, (void)cur_value;
    return value_copy(span_str(ctx), &next->value);
}

static void on_written(void *arg, struct write_result *res)
{
    struct asked *a = arg;

    a->err = res->err;
    a->n_left--;
}

/* value NULL: deletes the key. */
static void store(struct sim *s, struct sim_client *cl, struct span key, const char *value)
{
    struct write_args args = {.key = key,
                              .edit = value != NULL ? edit : store_tombstone,
                              .ctx = (void *)(uintptr_t)value};
    struct asked a = {.n_left = 1};

    assert_non_null(client_write(cl->client, &args, on_written, &a));
    while (a.n_left > 0)
        sim_step(s);
    assert_int_equal(a.err, 0);
}

static void swap_disks(struct sim_node *n, struct sim_disk **other)
{
    struct sim_disk *d = n->disk;

    sim_node_crash(n, 1000 * SECOND_US);
    n->disk = *other;
    *other = d;
}

/*
 * Node 0 recovers on an empty disk, and acknowledges a key together with node 1. Then it is started
 * on its old disk again. With node 2, which lacks the key as well, it would be a majority.
 */
static void a_node_that_was_started_on_its_old_disk_does_not_vote(void **state)
{
    struct sim *s = calm_cluster(13);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct span key = span_str("key"), other_key = span_str("other");
    struct sim_disk *disk = sim_disk_new(s);
    struct repair_progress p;

    (void)state;
    sim_use_key(s, key);
    sim_use_key(s, other_key);
    sim_run(s, SECOND_US);
    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    run_until_same(s);
    sim_node_crash(&s->nodes[2], 1000 * SECOND_US);
    sim_run(s, SECOND_US);
    store(s, cl, key, "acknowledged");

    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    sim_run(s, 3 * SECOND_US);
    sim_node_crash(&s->nodes[1], 1000 * SECOND_US);
    sim_node_start(&s->nodes[2]);
    sim_run(s, 3 * SECOND_US);
    assert_true(replica_superseded(s->nodes[0].replica));
    repair_get_progress(s->nodes[0].repair, &p);
    assert_true(p.recovering);
    assert_non_null(strstr(p.waits_for, "newer store of this node is known to node-02"));
    assert_non_null(strstr(p.waits_for, "Start the node on the newer one"));
    assert_non_null(strstr(p.waits_for, "with --reinstate"));
    assert_int_equal(ask(s, cl, key).err, -EHOSTDOWN); /* and not "no such key" */

    sim_node_start(&s->nodes[1]);
    sim_run(s, 3 * SECOND_US);
    assert_true(ask(s, cl, key).live);
    store(s, cl, other_key, "the others go on");
    assert_false(replica_votes(s->nodes[0].replica));

    swap_disks(&s->nodes[0], &disk); /* as its message advises */
    sim_node_start(&s->nodes[0]);
    run_until_same(s);
    assert_true(ask(s, cl, key).live);
    sim_free(s);
    sim_disk_free(disk);
}

static enum sim_fate keep_node_0_ignorant(struct sim_tap *tap, const struct sim_client *from,
                                          unsigned node, const struct message *m, bool is_answer)
{
    (void)tap, (void)is_answer;
    return m->kind == MSG_HELLO && from->node == 0 && node != 0 ? SIM_RESET : SIM_DELIVER;
}

static void a_restarted_superseded_node_serves_only_read_one(void **state)
{
    struct sim *s = calm_cluster(13);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct read_args one = {.key = span_str("key"), .from = READ_ONE};
    struct sim_tap tap = {.route = keep_node_0_ignorant};
    struct sim_disk *disk = sim_disk_new(s);

    (void)state;
    sim_use_key(s, one.key);
    store(s, cl, one.key, "on both disks");
    run_until_same(s);
    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    run_until_same(s);
    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    sim_run(s, 3 * SECOND_US);
    assert_true(replica_superseded(s->nodes[0].replica));

    s->tap = &tap;
    sim_node_crash(&s->nodes[0], 1000);
    sim_node_crash(&s->nodes[2], 1000 * SECOND_US);
    sim_run(s, 10 * SECOND_US);
    assert_true(replica_votes(s->nodes[0].replica));
    assert_true(replica_votes(s->nodes[1].replica));
    assert_int_not_equal(ask(s, cl, one.key).err, 0);
    sim_node_crash(&s->nodes[1], 1000 * SECOND_US);
    sim_run(s, 10 * SECOND_US);
    assert_true(ask_with(s, cl, &one).live);

    s->tap = NULL;
    sim_node_start(&s->nodes[1]);
    sim_run(s, 10 * SECOND_US);
    assert_true(replica_superseded(s->nodes[0].replica));
    sim_free(s);
    sim_disk_free(disk);
}

/*
 * Nodes 1, 2 and 3 heard the newer incarnation of node 0 announce itself, node 4 did not. When node
 * 0 starts on its old disk, only node 4 is up; node 3 follows, and supersedes it.
 */
static void a_node_that_heard_the_announcement_supersedes_an_old_disk(void **state)
{
    struct sim *s = calm_cluster_of(5, 17);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct sim_disk *disk = sim_disk_new(s);
    struct answer newer = {.kind = ANS_HELLO, .recovering = NODE_RECOVERING};
    struct span key = span_str("key");
    uint64_t old = replica_incarnation(s->nodes[0].replica);

    (void)state;
    sim_use_key(s, key);
    sim_run(s, SECOND_US);
    sim_node_crash(&s->nodes[4], 1000 * SECOND_US);
    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    for (unsigned i = 0; i < 60 && sim_node_recovering(&s->nodes[0]); i++)
        sim_run(s, SECOND_US);
    newer.incarnation = replica_incarnation(s->nodes[0].replica);
    assert_true(newer.incarnation > old);
    store(s, cl, key, "acknowledged");
    for (unsigned i = 1; i < 4; i++)
        sim_node_crash(&s->nodes[i], 1000 * SECOND_US);
    sim_node_start(&s->nodes[4]);
    assert_int_equal(replica_learn(s->nodes[4].replica, 0, &newer), 0);

    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    sim_run(s, 30 * SECOND_US); /* node 4 gives the newer one up, which does no harm */
    assert_true(replica_votes(s->nodes[0].replica));
    assert_true(replica_incarnation(s->nodes[0].replica) == old);
    assert_int_equal(ask(s, cl, key).err, -EHOSTDOWN);
    sim_node_start(&s->nodes[3]);
    /* Three of five are up, but node 0 does not count. */
    assert_int_not_equal(ask(s, cl, key).err, 0);
    sim_run(s, 3 * SECOND_US);
    assert_true(replica_superseded(s->nodes[0].replica));
    sim_node_start(&s->nodes[2]);
    sim_run(s, 3 * SECOND_US);
    assert_true(ask(s, cl, key).live);

    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    sim_node_start(&s->nodes[1]);
    run_until_same(s);
    sim_free(s);
    sim_disk_free(disk);
}

/* Writes "dir/N" into child, with the least N for which node 0 and both others are its replicas. */
static void find_child(const struct sim *s, unsigned other, unsigned third, struct buf *child)
{
    for (unsigned i = 0;; i++) {
        buf_clear(child);
        buf_addf(child, "dir/%u", i);
        if (ring_is_replica(s->ring, buf_span(child), 0) &&
            ring_is_replica(s->ring, buf_span(child), other) &&
            ring_is_replica(s->ring, buf_span(child), third))
            return;
    }
}

/*
 * A file in a directory is acknowledged by node 0, on its new disk, and by one other node, which
 * then stops. Node 0 is started on its old disk, and reaches no other node that could tell it so.
 * The nodes that are left know of the newer one, and so nobody may be told that there is no file.
 */
static void a_node_on_its_old_disk_hides_nothing_below_a_key(void **state)
{
    struct sim *s = calm_cluster_with(5, 3, 19);
    struct sim_client *cl = sim_client_start(s, 1000);
    struct sim_disk *disk = sim_disk_new(s);
    struct read_args args = {.key = span_str("dir"), .peek = true};
    struct buf child = {0};
    unsigned has, lacks;

    (void)state;
    for (has = 1; ring_is_replica(s->ring, args.key, has); has++)
        ;
    lacks = ring_replicas(s->ring, args.key)[0];
    assert_false(ring_is_replica(s->ring, args.key, 0));
    find_child(s, has, lacks, &child);
    sim_use_key(s, buf_span(&child));
    sim_run(s, SECOND_US);
    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    run_until_same(s);
    sim_node_crash(&s->nodes[lacks], 1000 * SECOND_US);
    sim_run(s, SECOND_US);
    store(s, cl, buf_span(&child), "acknowledged");

    sim_node_crash(&s->nodes[has], 1000 * SECOND_US);
    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    for (unsigned i = 1; i < 5; i++)
        s->nodes[0].agent->cut_to[i] = UINT64_MAX;
    sim_node_start(&s->nodes[lacks]);
    sim_run(s, 3 * SECOND_US);
    assert_true(replica_votes(s->nodes[0].replica));
    assert_int_equal(ask_with(s, cl, &args).err, -EHOSTDOWN); /* and not "nothing there" */

    sim_node_start(&s->nodes[has]);
    sim_run(s, 3 * SECOND_US);
    assert_true(ask_with(s, cl, &args).has_child);
    buf_fini(&child);
    sim_free(s);
    sim_disk_free(disk);
}

/* Makes a cluster that forgets deleted keys soon, with two keys. */
static struct sim *forgetful_cluster(struct sim_client **cl)
{
    struct sim_opts opts = {
        .seed = 19,
        .n_nodes = 3,
        .replication_factor = 3,
        .net = {.delay_us = 1000},
        .clocks_apart_us = 1000,
        .repair = true,
        .scrub_us = SECOND_US,
        .tombstone_age_us = 20 * SECOND_US,
        .repair_timeout_ms = 1000,
    };
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    *cl = sim_client_start(s, 5000);
    sim_use_key(s, span_str("first"));
    sim_use_key(s, span_str("second"));
    store(s, *cl, s->keys[0], "x");
    store(s, *cl, s->keys[1], "x");
    run_until_same(s);
    return s;
}

/*
 * Deletes the first key, and waits until even its tombstone is forgotten. Then node 0 is started on
 * the older disk, which still has the key: that must not come back.
 */
static void assert_stays_deleted(struct sim *s, struct sim_client *cl, struct sim_disk *older,
                                 bool power_lost)
{
    struct span key = s->keys[0];

    run_until_same(s);
    store(s, cl, key, NULL);
    for (unsigned i = 0; i < 3; i++)
        while (!ballot_is_none(sim_disk_version(s->nodes[i].disk, key)))
            sim_run(s, SECOND_US);
    assert_false(ballot_is_none(sim_disk_version(older, key)));
    swap_disks(&s->nodes[0], &older);
    s->nodes[0].power_lost = power_lost;
    for (unsigned i = 0; i < 2; i++) {
        sim_node_start(&s->nodes[0]);
        sim_run(s, 30 * SECOND_US);
        assert_false(ask(s, cl, key).live);
        assert_true(replica_superseded(s->nodes[0].replica));
        sim_node_crash(&s->nodes[0], 1000 * SECOND_US);
    }
    swap_disks(&s->nodes[0], &older);
    sim_node_start(&s->nodes[0]);
    run_until_same(s);
    assert_false(ask(s, cl, key).live);
    assert_true(ask(s, cl, s->keys[1]).live);
    sim_free(s);
    sim_disk_free(older);
}

static void an_old_disk_that_lost_power_brings_no_deleted_key_back(void **state)
{
    struct sim_client *cl;
    struct sim *s = forgetful_cluster(&cl);
    struct sim_disk *disk = sim_disk_new(s);

    (void)state;
    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    assert_stays_deleted(s, cl, disk, true);
}

static void a_disk_that_was_left_half_recovered_brings_no_deleted_key_back(void **state)
{
    struct sim_client *cl;
    struct sim *s = forgetful_cluster(&cl);
    struct sim_disk *disk = sim_disk_new(s);

    (void)state;
    sim_node_crash(&s->nodes[0], 1000 * SECOND_US);
    sim_node_wipe(&s->nodes[0]);
    sim_node_start(&s->nodes[0]);
    while (ballot_is_none(sim_disk_version(s->nodes[0].disk, s->keys[0])))
        sim_step(s);
    assert_true(sim_node_recovering(&s->nodes[0]));
    swap_disks(&s->nodes[0], &disk);
    sim_node_start(&s->nodes[0]);
    assert_stays_deleted(s, cl, disk, false);
}

/* --- damage of most copies ------------------------------------------------------------------- */

/* Flips a bit of the value, but not of its record. */
static void damage_value(struct sim_node *n, struct span key)
{
    struct store *inside = sim_disk_inside(n->disk);
    struct record_copy rec = {0};
    struct buf record = {0}, value = {0};

    assert_true(sim_disk_get(n->disk, key, &rec, &value));
    record_encode(&record, key, &rec.rec);
    value.data[0] ^= 1;
    assert_int_equal(
        inside->ops->put(inside, key, buf_span(&record), buf_span(&value), NULL, false), 0);
    record_copy_fini(&rec);
    buf_fini(&record);
    buf_fini(&value);
}

static void on_answer(void *arg, struct ask_result *res)
{
    struct asked *a = arg;

    assert_int_equal(res->err, 0);
    assert_true(res->answer->kind == ANS_PROMISE || res->answer->kind == ANS_ACCEPTED);
    a->n_left--;
}

/*
 * Two of three nodes have damaged the value. One write reaches only the third, and another ends
 * after its PREPARE: so the damaged ones have promised not to take what the third has.
 */
static void one_whole_copy_heals_the_others_whatever_they_promised(void **state)
{
    struct sim *s = calm_cluster(23);
    struct sim_client *cl = sim_client_start(s, 5000);
    struct span key = span_str("key");
    struct record_copy rec = {0};
    struct value value;
    struct message accept = {.kind = MSG_ACCEPT, .key = key},
                   prepare = {.kind = MSG_PREPARE, .flags = MSG_RECORD_ONLY, .key = key};
    struct asked a = {.n_left = 3};

    (void)state;
    sim_use_key(s, key);
    store(s, cl, key, "value");
    run_until_same(s);
    assert_true(sim_disk_get(s->nodes[2].disk, key, &rec, NULL));
    assert_int_equal(value_copy(span_str("value"), &value), 0);
    accept.record = rec.rec;
    accept.record.version.counter++;
    prepare.ballot = accept.record.version;
    prepare.ballot.counter++;
    for (unsigned i = 0; i < 3; i++) {
        struct ask_args args = {.node = i, .m = i == 2 ? &accept : &prepare};

        if (i == 2)
            args.body = value;
        else
            damage_value(&s->nodes[i], key);
        assert_non_null(client_ask(cl->client, &args, on_answer, &a));
    }
    while (a.n_left > 0)
        sim_step(s);
    value_fini(&value);
    record_copy_fini(&rec);
    run_until_same(s);
    assert_true(ask(s, cl, key).live);
    sim_free(s);
}

/* --- new clusters ---------------------------------------------------------------------------- */

static void new_nodes_begin_by_themselves(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        struct sim_opts opts = {
            .seed = seed,
            .n_nodes = 1 + (unsigned)(seed % 6),
            .replication_factor = 3,
            .net = {.delay_us = 1000, .lose = 100},
            .repair = true,
            .new_cluster = true,
            .scrub_us = SECOND_US,
            .repair_timeout_ms = 1000,
        };
        struct sim *s;
        struct err why;

        assert_int_equal(sim_new(&opts, &s), 0);
        for (unsigned i = 0; i < 600 && !sim_converged(s, &why); i++)
            sim_run(s, SECOND_US / 10);
        assert_string_equal(why.msg, "");
        sim_free(s);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_same_seed_gives_the_same_run),
        cmocka_unit_test(three_nodes_lose_disks_and_nothing_else),
        cmocka_unit_test(three_copies_on_five_nodes_survive_lost_disks),
        cmocka_unit_test(five_copies_survive_two_lost_disks),
        cmocka_unit_test(two_copies_survive_one_lost_disk),
        cmocka_unit_test(large_values_survive_lost_disks_and_damage),
        cmocka_unit_test(a_loss_of_power_loses_nothing_that_others_have),
        cmocka_unit_test(what_was_begun_before_a_restart_may_end_after_it),
        cmocka_unit_test(incarnations_that_never_voted_supersede_no_voting_one),
        cmocka_unit_test(dropped_tombstones_bring_nothing_back),
        cmocka_unit_test(without_trouble_every_operation_succeeds),
        cmocka_unit_test(with_one_node_of_three_losing_all_every_operation_succeeds),
        cmocka_unit_test(a_cluster_that_lost_its_majority_waits_and_does_not_lie),
        cmocka_unit_test(a_life_that_never_voted_is_given_up_when_one_that_votes_goes_on),
        cmocka_unit_test(a_node_that_was_started_on_its_old_disk_does_not_vote),
        cmocka_unit_test(a_restarted_superseded_node_serves_only_read_one),
        cmocka_unit_test(a_node_that_heard_the_announcement_supersedes_an_old_disk),
        cmocka_unit_test(a_node_on_its_old_disk_hides_nothing_below_a_key),
        cmocka_unit_test(an_old_disk_that_lost_power_brings_no_deleted_key_back),
        cmocka_unit_test(a_disk_that_was_left_half_recovered_brings_no_deleted_key_back),
        cmocka_unit_test(one_whole_copy_heals_the_others_whatever_they_promised),
        cmocka_unit_test(new_nodes_begin_by_themselves),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
