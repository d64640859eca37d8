/* test_replica_epoch.c - a replica across layouts: the epoch check, erasing, and its own number. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/round/prober.h"
#include "common/ring/layout_change.h"
#include "node/upkeep/cleanup.h"
#include "tests/lib/unit/layouts.h"
#include "tests/lib/unit/replica_rig.h"
#include "tests/lib/unit/replica_shortcuts.h"

#define CLUSTER 77
#define N_KEYS 600U

static struct rig *f;
static struct got got;
static struct layout *chosen; /* the cluster's newest; NULL in epoch 0 */
static struct rejoin rejoined;

static const struct layout *newest(void)
{
    return chosen != NULL ? chosen : f->cfg->layout;
}

static int setup(void **state)
{
    int err = rig_setup(state);

    f = *state;
    return err != 0 ? err : replica_join(f->r, CLUSTER);
}

static int teardown(void **state)
{
    got_fini(&got);
    layout_free(chosen);
    chosen = NULL;
    return rig_teardown(state);
}

static void advance_to(enum layout_phase phase)
{
    while (chosen->phase != phase) {
        struct layout *old = chosen;

        assert_int_equal(layout_advance(old, &chosen, NULL), 0);
        layout_free(old);
    }
}

static void change(enum node_action action, const char *id, const char *addr, unsigned n_replicas,
                   enum layout_phase phase)
{
    struct node_change node = {.action = action, .id = id, .addr = addr};
    struct layout_change c = {
        .cluster = CLUSTER, .nodes = &node, .n_nodes = 1, .replication_factor = n_replicas};
    struct layout *old = chosen;

    assert_int_equal(layout_begin(newest(), &c, &chosen, NULL), 0);
    layout_free(old);
    advance_to(phase);
}

static struct message message(enum message_kind kind, const char *key)
{
    struct message m = rig_message(f, kind, key);

    m.epoch = newest()->epoch;
    m.ring = ring_fingerprint(newest()->ring);
    return m;
}

/* Returns the kind of the answer, or the status of an error. */
static unsigned ask(struct message m)
{
    rig_send(f, &m, (struct span){0}, &got);
    return got.a.kind == ANS_ERROR ? got.status : got.a.kind;
}

static unsigned push(void)
{
    struct message m = message(MSG_HELLO, "");
    struct buf encoded = {0};
    unsigned result;

    layout_encode(&encoded, chosen);
    m.layout = buf_span(&encoded);
    result = ask(m);
    buf_fini(&encoded);
    return result;
}

static struct message accept_of(const char *key, uint32_t epoch, uint64_t counter, uint32_t flags)
{
    struct message m = message(MSG_ACCEPT, key);

    m.flags = flags;
    m.record.version = (struct ballot){counter, 1, epoch};
    return m;
}

static struct replica_request *feed(struct message m, const struct scope *scope)
{
    struct replica_request *rq;
    struct buf bytes = {0};

    message_encode(&bytes, &m);
    assert_int_equal(replica_begin(f->r, bytes.len, &rq), 0);
    replica_restrict(rq, scope);
    (void)replica_feed(rq, buf_span(&bytes));
    buf_fini(&bytes);
    return rq;
}

static unsigned finish(struct replica_request *rq)
{
    struct reply reply;
    struct answer a;
    size_t len;

    replica_end(rq, &reply);
    assert_int_equal(answer_decode(buf_span(&reply.head), span_str("k"), &a, &len), 0);
    reply_fini(&reply);
    return a.kind == ANS_ERROR ? a.status : a.kind;
}

static void only_the_installed_epoch_is_served_also_after_a_restart(void **state)
{
    struct message stale = message(MSG_READ, "k"), hold = message(MSG_HOLD, "k");

    (void)state;
    change(NODE_ADD, "n3", "h3:1", 0, LAYOUT_MOVING);
    assert_int_equal(ask(message(MSG_READ, "k")), 503);
    assert_int_equal(got.a.epoch, 0);
    assert_int_equal(push(), ANS_HELLO);
    assert_int_equal(got.a.n_known, 3 + 4); /* its peers, though unheard of, and 4 extensions */
    for (unsigned i = 0; i < 2; i++, rig_restart(f)) {
        assert_int_equal(ask(stale), ANS_LAYOUT);
        assert_int_equal(ask(hold), ANS_BLOCKS);
        assert_int_equal(ask(message(MSG_READ, "k")), ANS_STATE);
        assert_int_equal(ask(accept_of("k", 1, 5000, 0)), ANS_REFUSE);
    }
    assert_int_equal(ask(accept_of("k", 3, 1, 0)), 400);
    assert_int_equal(ask(accept_of("k", 2, 1, 0)), ANS_ACCEPTED);
    stale.cluster = CLUSTER + 1;
    assert_int_equal(ask(stale), 410);
}

static void requests_admitted_before_an_install_are_not_carried_out(void **state)
{
    struct replica_request *writing = feed(accept_of("k", 0, 5, MSG_RESTORE), NULL);
    struct replica_request *reading = feed(message(MSG_READ, "k"), NULL);

    (void)state;
    change(NODE_ADD, "n3", "h3:1", 0, LAYOUT_MOVING);
    assert_int_equal(push(), ANS_HELLO);
    assert_int_equal(finish(writing), ANS_LAYOUT);
    assert_int_equal(finish(reading), ANS_LAYOUT);
    assert_int_equal(ask(message(MSG_READ, "k")), ANS_STATE);
    assert_true(ballot_is_none(got.a.record.version));
}

/* The record could show at the next start, after a bulk copy has listed this node without it. */
static void no_epoch_is_installed_while_a_failed_put_is_in_doubt(void **state)
{
    const struct store_ops *working = f->store->ops;
    struct store_ops failing = *working;

    (void)state;
    failing.put = failing_put;
    failing.probe = failing_probe;
    f->store->ops = &failing;
    assert_int_equal(ask(accept_of("k", 0, 5, 0)), 503);
    change(NODE_ADD, "n3", "h3:1", 0, LAYOUT_MOVING);
    (void)push();
    f->store->ops = working;
    assert_int_equal(replica_layout(f->r)->epoch, 0);
    assert_int_equal(push(), ANS_HELLO);
    assert_int_equal(replica_layout(f->r)->epoch, chosen->epoch);
}

static void restore_passes_promises_but_no_newer_or_unreadable_record(void **state)
{
    struct message drop;

    (void)state;
    change(NODE_ADD, "n3", "h3:1", 0, LAYOUT_MOVING);
    assert_int_equal(push(), ANS_HELLO);
    assert_int_equal(ask(accept_of("k", 0, 5, MSG_RESTORE)), ANS_ACCEPTED);
    assert_int_equal(ask(accept_of("k", 0, 4, MSG_RESTORE)), ANS_REFUSE);
    assert_int_equal(ask(accept_of("k", 2, 4, 0)), ANS_REFUSE); /* counters keep rising */
    rig_damage(f, "k");
    assert_int_equal(ask(accept_of("k", 0, 4, MSG_RESTORE)), ANS_REFUSE);
    drop = message(MSG_DROP, "other");
    drop.ballot = rig_ballot(5);
    assert_int_equal(ask(drop), 400);
}

static void no_tombstone_is_dropped_during_a_change(void **state)
{
    static const enum layout_phase phases[] = {LAYOUT_JOINING, LAYOUT_MOVING, LAYOUT_CLEANUP,
                                               LAYOUT_STABLE};

    (void)state;
    assert_int_equal(rig_accept_tombstone(f, "k", 5, &got), ANS_ACCEPTED);
    change(NODE_ADD, "n3", "h3:1", 4, LAYOUT_JOINING);
    for (size_t i = 0; i < sizeof(phases) / sizeof(phases[0]); i++) {
        bool is_stable = phases[i] == LAYOUT_STABLE;
        struct message drop;

        advance_to(phases[i]);
        assert_int_equal(push(), ANS_HELLO);
        drop = message(MSG_DROP, "k");
        drop.ballot = rig_ballot(5);
        assert_int_equal(ask(drop), is_stable ? ANS_ACCEPTED : 400);
        assert_int_equal(ask(message(MSG_READ, "k")), ANS_STATE);
        assert_int_equal(ballot_is_none(got.a.record.version), is_stable);
    }
}

static void only_admins_bring_layouts_and_only_valid_ones(void **state)
{
    const struct scope writer = {.role = ROLE_READ_WRITE};
    struct message write = accept_of("", 0, 5, 0), hello = message(MSG_HELLO, "");
    struct buf sums = {0};

    (void)state;
    hello.epoch = 1;
    hello.layout = span_str("junk");
    write.key = LAYOUT_KEY;
    assert_int_equal(finish(feed(hello, &writer)), 403);
    assert_int_equal(finish(feed(write, &writer)), 403);
    assert_int_equal(ask(hello), 400);
    write.record = rig_record_for(5, hello.layout, &sums);
    rig_send(f, &write, hello.layout, &got);
    assert_int_equal(got.status, 400);
    change(NODE_ADD, "n3", "h3:1", 0, LAYOUT_JOINING);
    chosen->cluster++;
    assert_int_equal(push(), 410);
    assert_int_equal(replica_layout(f->r)->epoch, 0);
    buf_fini(&sums);
}

static void keys_of_other_nodes_are_hidden_and_then_erased(void **state)
{
    struct erasure e = {0};
    struct store_stats stats;
    unsigned n_own = 0;
    char key[16];

    (void)state;
    assert_int_equal(replica_index(f->r, NULL), 0);
    change(NODE_ADD, "n3", "h3:1", 1, LAYOUT_CLEANUP);
    for (unsigned i = 0; i < N_KEYS; i++) {
        (void)snprintf(key, sizeof(key), "%u/key", i);
        assert_int_equal(rig_accept_value(f, key, 5, "v", &got), ANS_ACCEPTED);
        if (layout_is_replica(chosen, span_str(key), 0))
            n_own++;
        else if (i % 10 == 0)
            rig_damage(f, key);
    }
    assert_in_range(n_own, 1, N_KEYS - STORE_DROP_MAX - 1);
    assert_int_equal(push(), ANS_HELLO);
    assert_null(replica_digests(f->r));
    assert_int_equal(replica_index(f->r, NULL), 0);
    assert_int_equal(ask(message(MSG_LIST, "")), ANS_LIST);
    assert_int_equal(got.a.n_entries, n_own);

    while (!e.done)
        assert_int_equal(replica_erase(f->r, &e), 0);
    assert_int_equal(f->store->ops->stats(f->store, &stats), 0);
    assert_int_equal(stats.n_keys, n_own);
    assert_int_equal(digests_n_keys(replica_digests(f->r), KEY_LIVE), n_own);
    replica_report(f->r, e.epoch, e.done, &e.progress);
    replica_report_parents(f->r, e.epoch);
    assert_int_equal(push(), ANS_HELLO);
    assert_true(got.a.phase_done);
    assert_int_equal(got.a.progress.keys_done, N_KEYS - n_own);
    advance_to(LAYOUT_STABLE);
    assert_int_equal(push(), ANS_HELLO);
    assert_false(got.a.phase_done);
    buf_fini(&e.pos);
}

static void a_leaving_node_outlasts_the_probe_interval_of_a_large_cluster(void **state)
{
    struct cleanup cleanup = {.replica = f->r, .clock = &f->clock};
    struct phase_progress progress;

    (void)state;
    for (unsigned i = 3; i < 30; i++) {
        char id[16], addr[16];

        (void)snprintf(id, sizeof(id), "n%u", i);
        (void)snprintf(addr, sizeof(addr), "h%u:1", i);
        change(NODE_ADD, id, addr, 3, LAYOUT_STABLE);
    }
    change(NODE_REMOVE, "n0", NULL, 3, LAYOUT_CLEANUP);
    assert_int_equal(push(), ANS_HELLO);
    for (unsigned n_probes = 0; n_probes <= 2; n_probes++) {
        cleanup_step(&cleanup, &(struct bg_step){0});
        assert_int_equal(replica_reported(f->r, chosen->epoch, &progress), n_probes == 2);
        f->now_us += prober_idle_interval_us(chosen, HEALTH_PROBE_US);
    }
    cleanup_fini(&cleanup);
}

static void cleanup_waits_until_the_parent_records_are_stored(void **state)
{
    struct cleanup cleanup = {.replica = f->r, .clock = &f->clock};
    struct phase_progress progress;

    (void)state;
    change(NODE_ADD, "n3", "h3:1", 3, LAYOUT_CLEANUP);
    chosen->parents = PARENTS_KEPT;
    assert_int_equal(push(), ANS_HELLO);
    cleanup_step(&cleanup, &(struct bg_step){0});
    assert_false(replica_reported(f->r, chosen->epoch, &progress));
    replica_report_parents(f->r, chosen->epoch);
    assert_true(replica_reported(f->r, chosen->epoch, &progress));
    cleanup_fini(&cleanup);
}

static void note_rejoin(void *arg, const struct rejoin *how)
{
    (void)arg;
    rejoined = *how;
}

static void only_a_new_store_takes_the_number_of_an_id_that_was_added_again(void **state)
{
    struct replica_opts opts = {
        .layout = f->cfg->layout, .clock = &f->clock, .on_rejoin = note_rejoin};

    (void)state;
    change(NODE_REMOVE, "n0", NULL, 2, LAYOUT_STABLE);
    change(NODE_ADD, "n0", "h0:1", 3, LAYOUT_STABLE);
    assert_int_equal(push(), 421);
    assert_int_equal(ask(message(MSG_LIST, "")), 421);
    assert_int_equal(ask(rig_message(f, MSG_READ, "k")), ANS_LAYOUT);

    f->lets_it_recover = true;
    rig_new_store(f);
    replica_close(f->r);
    opts.store = f->store;
    assert_int_equal(replica_open(&opts, &f->r, NULL), 0);
    assert_int_equal(push(), 503);
    assert_int_equal(replica_layout(f->r)->epoch, 0);
    assert_int_equal(rejoined.self, 3);
}

static void an_empty_sole_founder_serves_only_if_no_peer_finds_it(void **state)
{
    struct layout *stale = test_layout((const char *[]){"n0"}, 1, 1, ring_hash(f->cfg->ring), 1);
    struct replica_opts opts = {.layout = stale, .clock = &f->clock, .discovery_us = 1000};
    struct message read = rig_message(f, MSG_READ, "k");

    (void)state;
    read.ring = ring_fingerprint(stale->ring);
    change(NODE_ADD, "n3", "h3:1", 3, LAYOUT_STABLE);
    for (int found = 0; found <= 1; found++) {
        replica_close(f->r);
        f->store->ops->close(f->store);
        assert_int_equal(store_memory_open(&f->store), 0);
        opts.store = f->store;
        assert_int_equal(replica_open(&opts, &f->r, NULL), 0);
        assert_int_equal(replica_found(f->r, NULL, 0), 0);
        assert_int_equal(ask(read), 503);
        if (found)
            assert_int_equal(push(), 503);
        f->now_us += opts.discovery_us;
        assert_int_equal(ask(read), found ? 503 : ANS_STATE);
    }
    rig_new_store(f);
    layout_free(stale);
}

/* The layout would lead a client of this copy to the original cluster. */
static void a_displaced_node_hands_out_no_layout(void **state)
{
    struct replica_opts opts = {
        .layout = f->cfg->layout, .store = f->store, .clock = &f->clock, .displaced = true};
    struct message stale = message(MSG_READ, "k");

    (void)state;
    change(NODE_ADD, "n3", "h3:1", 0, LAYOUT_MOVING);
    assert_int_equal(push(), ANS_HELLO);
    assert_int_equal(ask(stale), ANS_LAYOUT);
    replica_close(f->r);
    assert_int_equal(replica_open(&opts, &f->r, NULL), 0);
    assert_int_equal(ask(stale), 503);
    assert_int_equal(ask(message(MSG_READ, "k")), 503);
}

static void a_peer_that_was_added_again_inherits_no_incarnation(void **state)
{
    const uint64_t expected[] = {[2] = 20, [3] = 10};
    struct message hello;

    (void)state;
    rig_hello(f, 1, 99, &got);
    rig_hello(f, 2, 20, &got);
    change(NODE_REMOVE, "n1", NULL, 2, LAYOUT_STABLE);
    change(NODE_ADD, "n1", "h1:1", 3, LAYOUT_STABLE);
    assert_int_equal(push(), ANS_HELLO);
    rig_restart(f);
    hello = message(MSG_HELLO, "");
    hello.node = 3;
    hello.incarnation = 10;
    assert_int_equal(ask(hello), ANS_HELLO);
    rig_restart(f);
    assert_int_equal(ask(message(MSG_READ, "k")), ANS_STATE);
    assert_int_equal(got.a.n_known, 2);
    for (unsigned i = 0; i < 2; i++) {
        uint64_t incarnation;
        uint32_t node;

        answer_known(&got.a, i, &node, &incarnation);
        assert_in_range(node, 2, 3);
        assert_int_equal(incarnation, expected[node]);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_the_installed_epoch_is_served_also_after_a_restart),
        TEST(requests_admitted_before_an_install_are_not_carried_out),
        TEST(no_epoch_is_installed_while_a_failed_put_is_in_doubt),
        TEST(restore_passes_promises_but_no_newer_or_unreadable_record),
        TEST(no_tombstone_is_dropped_during_a_change),
        TEST(only_admins_bring_layouts_and_only_valid_ones),
        TEST(keys_of_other_nodes_are_hidden_and_then_erased),
        TEST(a_leaving_node_outlasts_the_probe_interval_of_a_large_cluster),
        TEST(cleanup_waits_until_the_parent_records_are_stored),
        TEST(only_a_new_store_takes_the_number_of_an_id_that_was_added_again),
        TEST(an_empty_sole_founder_serves_only_if_no_peer_finds_it),
        TEST(a_displaced_node_hands_out_no_layout),
        TEST(a_peer_that_was_added_again_inherits_no_incarnation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
