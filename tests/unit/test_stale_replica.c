/*
 * test_stale_replica.c - scripted schedules in the simulation: reads, listings and tombstone
 * collection while replicas are out of date.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "common/client/keys/reap.h"
#include "node/repair/dead_scan.h"
#include "node/repair/tombstones.h"
#include "tests/lib/unit/layouts.h"
#include "tests/lib/sim/sim.h"

#define SECOND_US UINT64_C(1000000)
#define TIMEOUT_MS 5000u
#define REST_US (60 * SECOND_US)
#define PENDING 1

/* Sets of nodes. */
enum { A = 1, B = 2, C = 4, D = 8, E = 16 };

/* A client whose requests are counted, and can be held back. */
struct tap {
    struct transport_ops ops;
    const struct transport_ops *network;
    struct sim_client *process;
    unsigned n_requests;
    enum message_kind hold_kind;
    unsigned hold_nodes;
    struct call *held;
};

struct outcome {
    int err;
    unsigned n_live;
    bool more;
};

static struct sim *sim;
static struct tap user;
static struct record value, tombstone;

static void tap_send(struct transport *t, struct call *call)
{
    struct tap *tap = (struct tap *)(uintptr_t)t->ops;
    struct message m;
    size_t len;

    assert_int_equal(message_decode(call->head, &m, &len), 0);
    tap->n_requests += m.kind != MSG_HELLO;
    if (m.kind == tap->hold_kind && (tap->hold_nodes >> call->node & 1)) {
        tap->hold_nodes = 0;
        tap->held = call;
    } else {
        tap->network->send(t, call);
    }
}

static void tap_init(struct tap *tap)
{
    struct sim_client *process = sim_client_start(sim, TIMEOUT_MS);

    *tap = (struct tap){.network = process->transport.ops, .process = process};
    tap->ops = *tap->network;
    tap->ops.send = tap_send;
    process->transport.ops = &tap->ops;
}

/* Runs until the client sends such a request, which is kept in tap->held. */
static void tap_hold(struct tap *tap, enum message_kind kind, unsigned nodes)
{
    uint64_t limit_us = sim->now_us + 2 * REST_US;

    tap->held = NULL;
    tap->hold_kind = kind;
    tap->hold_nodes = nodes;
    while (tap->held == NULL && sim->now_us < limit_us)
        sim_step(sim);
    assert_non_null(tap->held);
}

static void tap_release(struct tap *tap)
{
    tap->network->send(&tap->process->transport, tap->held);
    sim_run(sim, SECOND_US / 10);
}

static void tap_cut(struct tap *tap, unsigned nodes)
{
    for (unsigned i = 0; i < sim->opts.n_nodes; i++)
        tap->process->cut_to[i] = nodes >> i & 1 ? UINT64_MAX : 0;
}

static void cluster_start_as(unsigned n, unsigned n_replicas)
{
    struct sim_opts opts = {.seed = 5,
                            .n_nodes = n,
                            .replication_factor = n_replicas,
                            .net = {.delay_us = 500},
                            .clocks_apart_us = 1000};
    struct clock *clock;

    assert_int_equal(sim_new(&opts, &sim), 0);
    tap_init(&user);
    sim_run(sim, REST_US);
    clock = &user.process->clock.clock;
    value = (struct record){.version = {clock->wall_us(clock), 7, 0}};
    tombstone =
        (struct record){.version = {value.version.counter, 8, 0}, .flags = RECORD_TOMBSTONE};
}

static void cluster_start(unsigned n)
{
    cluster_start_as(n, n);
}

static void await(const struct outcome *outcome)
{
    while (outcome->err == PENDING)
        sim_step(sim);
    assert_int_equal(outcome->err, 0);
}

static void on_stored(void *arg, struct ask_result *res)
{
    assert_int_equal(res->err, 0);
    assert_int_equal(res->answer->kind, ANS_ACCEPTED);
    *(struct outcome *)arg = (struct outcome){0};
}

static void store(const char *key, const struct record *rec, unsigned nodes)
{
    struct message m = {.kind = MSG_ACCEPT, .key = span_str(key), .record = *rec};

    for (unsigned i = 0; i < sim->opts.n_nodes; i++) {
        struct ask_args args = {.node = i, .m = &m};
        struct outcome outcome = {.err = PENDING};

        if (!(nodes >> i & 1) || !layout_is_replica(client_layout(user.process->client), m.key, i))
            continue;
        assert_non_null(client_ask(user.process->client, &args, on_stored, &outcome));
        await(&outcome);
    }
}

/* Stores 00000/name, 00001/name, ... */
static void store_many(unsigned n, const char *name, const struct record *rec, unsigned nodes)
{
    char key[32];

    for (unsigned i = 0; i < n; i++) {
        (void)snprintf(key, sizeof(key), "%05u/%s", i, name);
        store(key, rec, nodes);
    }
}

/* --- reads ------------------------------------------------------------------------------------ */

static void on_read(void *arg, struct read_result *res)
{
    *(struct outcome *)arg = (struct outcome){res->err, record_is_live(&res->rec.rec), false};
}

static void read_start(struct outcome *outcome)
{
    struct read_args args = {.key = span_str("k")};

    outcome->err = PENDING;
    assert_non_null(client_read(user.process->client, &args, on_read, outcome));
}

static void a_slow_replica_replaces_a_full_one_in_a_read(void **state)
{
    struct outcome outcome;

    (void)state;
    cluster_start(3);
    store("k", &value, B | C);
    sim_node_freeze(&sim->nodes[2], sim->now_us + SECOND_US / 5);
    read_start(&outcome);
    tap_hold(&user, MSG_ACCEPT, A);
    user.held->done(user.held, -ENOSPC, NULL);
    await(&outcome);
    assert_int_equal(outcome.n_live, 1);
    sim_free(sim);
}

/* --- listings --------------------------------------------------------------------------------- */

static void on_listed(void *arg, struct list_result *res)
{
    *(struct outcome *)arg = (struct outcome){res->err, res->n, res->more};
}

static struct outcome list(bool delimiter)
{
    struct list_args args = {.limit = LIST_LIMIT_MAX, .delimiter = delimiter, .may_pause = true};
    struct outcome outcome = {.err = PENDING};

    assert_non_null(client_list(user.process->client, &args, on_listed, &outcome));
    await(&outcome);
    return outcome;
}

/* Repeats the listing, because each one starts with a random pair of nodes. */
static void assert_cheap_listings(bool delimiter, unsigned n_names)
{
    for (unsigned i = 0; i < 6; i++) {
        user.n_requests = 0;
        assert_int_equal(list(delimiter).n_live, n_names);
        assert_in_range(user.n_requests, 2, 6); /* two pages from each node at most */
    }
}

static void missed_writes_cost_a_listing_no_request_per_key(void **state)
{
    (void)state;
    cluster_start(3);
    store_many(10000, "a", &value, B | C);
    assert_cheap_listings(false, 10000);
    assert_cheap_listings(true, 10000);
    sim_free(sim);
}

static void missed_deletions_cost_a_listing_no_request_per_key(void **state)
{
    (void)state;
    cluster_start(3);
    store_many(500, "a", &value, A | B | C);
    store_many(100, "b", &value, A | B | C);
    store_many(500, "a", &tombstone, B | C);
    assert_cheap_listings(false, 100);
    assert_cheap_listings(true, 100);
    sim_free(sim);
}

static void a_listing_that_must_repair_every_key_returns_a_short_page(void **state)
{
    struct outcome outcome;

    (void)state;
    cluster_start(3);
    store_many(5000, "a", &value, B | C);
    tap_cut(&user, C);
    sim->net.delay_us = 20000;
    outcome = list(false);
    assert_true(outcome.more);
    assert_in_range(outcome.n_live, 1, 4999);
    sim_free(sim);
}

/* Returns false if no pass was due. */
static bool scan_for_dead_ranges(unsigned node)
{
    struct repair_opts opts = {.self = node,
                               .client = user.process->client,
                               .transport = &user.process->transport,
                               .replica = sim->nodes[node].replica};
    struct work work = {0};
    struct repair_part part = {.opts = &opts, .work = &work};
    struct dead_scan *scan;
    bool began;

    assert_int_equal(replica_index(opts.replica, NULL), 0);
    assert_int_equal(dead_scan_new(&part, &scan), 0);
    dead_scan_poll(scan);
    began = work.n == 1;
    while (work.n > 0)
        sim_step(sim);
    dead_scan_free(scan);
    return began;
}

static void on_own_page(void *arg, struct ask_result *res)
{
    assert_int_equal(res->err, 0);
    *(struct outcome *)arg = (struct outcome){.n_live = res->answer->n_entries};
}

static unsigned n_entries_at(unsigned node)
{
    struct message m = {.kind = MSG_LIST, .limit = LIST_LIMIT_MAX};
    struct ask_args args = {.node = node, .m = &m};
    struct outcome outcome = {.err = PENDING};

    assert_non_null(client_ask(user.process->client, &args, on_own_page, &outcome));
    await(&outcome);
    return outcome.n_live;
}

static void listings_skip_deleted_keys_until_they_are_written_again(void **state)
{
    const unsigned all = A | B | C | D | E;
    unsigned n_entries = 0;

    (void)state;
    cluster_start_as(5, 3);
    store_many(9000, "a", &tombstone, all);
    store("04000/b", &value, all);
    for (unsigned i = 0; i < 5; i++) {
        assert_true(scan_for_dead_ranges(i));
        n_entries += n_entries_at(i);
        user.n_requests = 0;
        assert_int_equal(list(false).n_live, 1);
        assert_in_range(user.n_requests, 3, 2000); /* also while only some nodes skip */
    }
    assert_int_equal(n_entries, 3);
    value.version.counter++;
    store("00100/a", &value, all);
    store("08000/new", &value, all);
    assert_cheap_listings(false, 3);
    assert_cheap_listings(true, 3);
    sim_free(sim);
}

static void a_later_scan_lists_only_around_new_tombstones(void **state)
{
    unsigned n_first;

    (void)state;
    cluster_start_as(3, 3);
    store_many(9000, "a", &value, A | B | C);
    store_many(200, "b", &tombstone, A | B | C);
    user.n_requests = 0;
    assert_true(scan_for_dead_ranges(0));
    n_first = user.n_requests;
    store("07000/b", &tombstone, A | B | C);
    user.n_requests = 0;
    assert_true(scan_for_dead_ranges(0));
    assert_int_equal(user.n_requests, 1);
    assert_true(n_first > 3);
    sim_free(sim);
}

/* If A skipped its tombstone, a listing by A and B would miss a key that B and C then find. */
static void a_tombstone_of_a_minority_stays_listed(void **state)
{
    (void)state;
    cluster_start_as(3, 3);
    store_many(200, "a", &tombstone, A | B);
    store("00100/b", &value, A | C);
    store("00100/b", &tombstone, A);
    assert_true(scan_for_dead_ranges(0));
    assert_int_equal(n_entries_at(0), 1);
    tap_cut(&user, C);
    assert_int_equal(list(false).n_live, 0);
    tap_cut(&user, A);
    assert_int_equal(list(false).n_live, 0);
    sim_free(sim);
}

static void enter_cleanup_with(unsigned n_replicas)
{
    struct layout_change change = {.cluster = replica_cluster(sim->nodes[0].replica),
                                   .replication_factor = n_replicas};
    struct layout *l;

    assert_int_equal(layout_begin(sim->layout, &change, &l, NULL), 0);
    while (l->phase != LAYOUT_CLEANUP) {
        struct layout *old = l;

        assert_int_equal(layout_advance(old, &l, NULL), 0);
        layout_free(old);
    }
    assert_int_equal(test_adopt(user.process->view.membership, l), 1);
    for (unsigned i = 0; i < sim->opts.n_nodes; i++) {
        assert_int_equal(test_adopt(sim->nodes[i].view.membership, l), 1);
        assert_int_equal(replica_install(sim->nodes[i].replica), 0);
    }
    layout_free(l);
}

static void in_cleanup_a_node_scans_once_it_has_erased(void **state)
{
    struct cleanup cleanup = {0};

    (void)state;
    cluster_start_as(4, 4);
    store_many(2000, "a", &tombstone, A | B | C | D);
    enter_cleanup_with(3);
    cleanup.replica = sim->nodes[0].replica;
    cleanup.clock = &sim->nodes[0].clock.clock;
    replica_report_parents(cleanup.replica, replica_layout(cleanup.replica)->epoch);
    while (!cleanup.erasure.done) {
        assert_false(scan_for_dead_ranges(0));
        cleanup_step(&cleanup, &(struct bg_step){0});
    }
    assert_true(scan_for_dead_ranges(0));
    assert_int_equal(n_entries_at(0), 0);
    cleanup_fini(&cleanup);
    sim_free(sim);
}

/* --- tombstone collection --------------------------------------------------------------------- */

static void ignore_repair(void *arg, struct mend_result *res)
{
    (void)arg, (void)res;
}

static void ignore_progress(void *arg)
{
    (void)arg;
}

/* Starts a repair that reaches only `from` and `to`, and holds back its copy, if it sends one. */
static void repair_late(struct tap *tap, unsigned from, unsigned to)
{
    struct mend_args args = {.key = span_str("k")};

    tap_init(tap);
    tap_cut(tap, ~(from | to));
    tap->hold_kind = MSG_ACCEPT;
    tap->hold_nodes = to;
    assert_non_null(client_mend(tap->process->client, &args, ignore_repair, NULL));
    sim_run(sim, SECOND_US);
}

static void on_reaped(void *arg, int err, const struct err *why)
{
    (void)why;
    *(struct outcome *)arg = (struct outcome){.err = err};
}

/* Asks for A whether the tombstone of k may begin or end its rest. */
static enum reap_verdict check_tombstone(void)
{
    struct reap_item item = {.key = span_str("k"), .version = tombstone.version};
    struct reap_args args = {.items = &item,
                             .n = 1,
                             .layout = client_layout(user.process->client),
                             .timeout_ms = TIMEOUT_MS};
    struct outcome outcome = {.err = PENDING};

    assert_non_null(client_reap(user.process->client, &args, on_reaped, &outcome));
    await(&outcome);
    return item.verdict;
}

static void a_tombstone_is_cleared_for_dropping_only_by_all_replicas(void **state)
{
    (void)state;
    cluster_start_as(3, 3);
    store("k", &value, A | B | C);
    store("k", &tombstone, A | B);
    assert_int_equal(check_tombstone(), REAP_ALONE);
    store("k", &tombstone, C);
    assert_int_equal(check_tombstone(), REAP_HELD);
    tap_cut(&user, C);
    assert_int_equal(check_tombstone(), REAP_UNKNOWN);
    sim_free(sim);
}

/* Every delayed message arrives within its deadline. */
static void late_repairs_cannot_relay_a_deleted_value_past_the_drop(void **state)
{
    struct repair_opts opts = {.tombstone_age_us = REST_US};
    struct work work = {0};
    struct pace pace = {0};
    struct repair_part part = {
        .opts = &opts, .work = &work, .pace = &pace, .changed = ignore_progress};
    struct tombstones *collector;
    struct tap first, second;
    struct outcome outcome;

    (void)state;
    cluster_start(5);
    opts.replica = sim->nodes[0].replica;
    opts.client = user.process->client;
    opts.transport = &user.process->transport;
    opts.clock = opts.transport->clock;
    assert_int_equal(tombstones_new(&part, &collector), 0);
    store("k", &value, A | B | C);
    store("k", &tombstone, A | B);
    sim_run(sim, 2 * REST_US);

    repair_late(&first, C, D);
    tombstones_add(collector, span_str("k"), tombstone.version);
    sim_run(sim, SECOND_US / 10); /* the first check brings the tombstone to C, a majority */
    assert_non_null(first.held);
    tap_release(&first);

    sim_run(sim, REST_US - 2 * SECOND_US);
    repair_late(&second, D, E);
    tap_hold(&user, MSG_DROP, E);
    user.held->done(user.held, -ECONNRESET, NULL);
    sim_run(sim, SECOND_US / 10);
    if (second.held != NULL)
        tap_release(&second);

    tap_cut(&user, A | B);
    read_start(&outcome);
    await(&outcome);
    assert_int_equal(outcome.n_live, 0);
    sim_run(sim, REST_US);
    tombstones_free(collector);
    sim_free(sim);
}

static void a_jump_of_the_wall_clocks_shortens_no_rest_of_a_tombstone(void **state)
{
    struct repair_opts opts = {.tombstone_age_us = REST_US};
    struct work work = {0};
    struct pace pace = {0};
    struct repair_part part = {
        .opts = &opts, .work = &work, .pace = &pace, .changed = ignore_progress};
    struct tombstones *collector;

    (void)state;
    cluster_start(3);
    opts.replica = sim->nodes[0].replica;
    opts.client = user.process->client;
    opts.transport = &user.process->transport;
    opts.clock = opts.transport->clock;
    assert_int_equal(tombstones_new(&part, &collector), 0);
    store("k", &tombstone, A | B | C);
    store("later", &tombstone, A | B | C);
    sim_run(sim, 2 * REST_US);
    tombstones_add(collector, span_str("k"), tombstone.version);
    sim_run(sim, SECOND_US / 10);

    user.process->clock.wall_base += 2 * REST_US;
    for (unsigned i = 0; i < 3; i++)
        sim->nodes[i].clock.wall_base += 2 * REST_US;
    tombstones_add(collector, span_str("later"), tombstone.version); /* wakes the collector */
    sim_run(sim, REST_US / 2);
    assert_int_equal(tombstones_n_dropped(collector), 0);
    sim_run(sim, REST_US);
    assert_int_equal(tombstones_n_dropped(collector), 2);
    tombstones_free(collector);
    sim_free(sim);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_slow_replica_replaces_a_full_one_in_a_read),
        cmocka_unit_test(missed_writes_cost_a_listing_no_request_per_key),
        cmocka_unit_test(missed_deletions_cost_a_listing_no_request_per_key),
        cmocka_unit_test(a_listing_that_must_repair_every_key_returns_a_short_page),
        cmocka_unit_test(listings_skip_deleted_keys_until_they_are_written_again),
        cmocka_unit_test(a_later_scan_lists_only_around_new_tombstones),
        cmocka_unit_test(a_tombstone_of_a_minority_stays_listed),
        cmocka_unit_test(in_cleanup_a_node_scans_once_it_has_erased),
        cmocka_unit_test(a_tombstone_is_cleared_for_dropping_only_by_all_replicas),
        cmocka_unit_test(late_repairs_cannot_relay_a_deleted_value_past_the_drop),
        cmocka_unit_test(a_jump_of_the_wall_clocks_shortens_no_rest_of_a_tombstone),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
