/*
 * sim_revert.c - a node whose disk is put back to a snapshot serves nothing stale, and revives no
 * deleted key. Each of the three rules that ensure this is also broken on purpose.
 *
 * sim_revert [TEST] runs the tests whose names match.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "node/replica/durable/marks.h"
#include "tests/lib/sim/batch.h"
#include "tests/lib/sim/outcome.h"
#include "tests/lib/unit/replica_shortcuts.h"

#define SECOND_US 1000000ULL
#define FOREVER_US (1000 * SECOND_US)

/* --- planted faults --------------------------------------------------------------------------- */

static enum planted {
    NO_FAULT,
    MARKS_IGNORED,  /* a peer's higher mark is taken for a confirmation */
    SERVES_AT_ONCE, /* a node does not wait for its peers' marks when it starts */
    KEEPS_RECORDS,  /* a reverted store recovers like one that lost power */
} planted;

enum mark_verdict __real_marks_compare(struct marks *m, const char *peer, uint64_t remembered);
enum mark_verdict __wrap_marks_compare(struct marks *m, const char *peer, uint64_t remembered);
bool __real_marks_are_checked(struct marks *m, const char *peer);
bool __wrap_marks_are_checked(struct marks *m, const char *peer);
bool __real_replica_was_reverted(const struct replica *r);
bool __wrap_replica_was_reverted(const struct replica *r);

enum mark_verdict __wrap_marks_compare(struct marks *m, const char *peer, uint64_t remembered)
{
    enum mark_verdict verdict = __real_marks_compare(m, peer, remembered);

    if (planted != MARKS_IGNORED || verdict != MARK_REVERTED)
        return verdict;
    return __real_marks_compare(m, peer, own_mark(m, peer));
}

bool __wrap_marks_are_checked(struct marks *m, const char *peer)
{
    return planted == SERVES_AT_ONCE || __real_marks_are_checked(m, peer);
}

bool __wrap_replica_was_reverted(const struct replica *r)
{
    return planted != KEEPS_RECORDS && __real_replica_was_reverted(r);
}

static int unplant(void **state)
{
    (void)state;
    planted = NO_FAULT;
    return 0;
}

/* --- random schedules ------------------------------------------------------------------------- */

static struct schedule reverting(unsigned n_nodes, unsigned factor, unsigned faults)
{
    return (struct schedule){.n_nodes = n_nodes,
                             .replication_factor = factor,
                             .faults = CHAOS_REVERT | faults,
                             .shape = SHAPE_REVERTS,
                             .repair = true};
}

static void run_batch(struct schedule sc, unsigned count)
{
    struct totals t = batch_run(sc, count);

    print_message("  %u stores reverted\n", t.n_reverted);
    assert_true(t.n_reverted > 0 || t.n_schedules < 5);
}

static void reverted_stores_lose_and_revive_nothing(void **state)
{
    struct schedule sc = reverting(3, 3, CHAOS_WITHOUT_LOSS);

    (void)state;
    run_batch(reverting(3, 3, CHAOS_CUT), 100);
    run_batch(reverting(3, 2, CHAOS_CUT), 50);
    run_batch(reverting(5, 3, CHAOS_CRASH_NODE), 50);
    sc.padding = INLINE_VALUE_MAX + 1;
    run_batch(sc, 20);
}

static void stores_are_reverted_amid_other_losses(void **state)
{
    struct schedule sc = reverting(3, 3, CHAOS_LOSE_POWER | CHAOS_WIPE);

    (void)state;
    sc.everysec = true;
    run_batch(sc, 50);
}

static void stores_are_reverted_while_the_ring_changes(void **state)
{
    struct schedule sc = reverting(4, 3, 0);
    unsigned n_reverted = 0, count = schedule_count(50);

    (void)state;
    sc.least_factor = 3;
    for (unsigned i = 0; i < count; i++) {
        struct schedule_result r;

        sc.seed = schedule_first_seed(1) + i;
        schedule_run(&sc, stderr, &r);
        assert_true(r.good);
        n_reverted += r.n_reverted;
    }
    print_message("%u stores reverted\n", n_reverted);
    assert_true(n_reverted > 0 || count < 5);
}

static void random_schedules_notice_ignored_marks(void **state)
{
    struct schedule sc = reverting(3, 3, CHAOS_CUT);
    struct schedule_result r = {0};
    FILE *nowhere = fopen("/dev/null", "w");

    (void)state;
    assert_non_null(nowhere);
    planted = MARKS_IGNORED;
    for (sc.seed = 1; sc.seed <= 300 && r.n_broken == 0; sc.seed++)
        schedule_run(&sc, nowhere, &r);
    (void)fclose(nowhere);
    print_message("a history is not linearizable with seed %u\n", (unsigned)sc.seed - 1);
    assert_true(r.n_broken > 0);
}

/* --- fixed schedules -------------------------------------------------------------------------- */

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur, (void)cur_value;
    next->rec.flags = *(const bool *)ctx ? 0 : RECORD_TOMBSTONE;
    return 0;
}

static void set_key(struct sim *s, bool live)
{
    struct write_args args = {.key = s->keys[0], .edit = edit, .ctx = &live};
    struct outcome c = {0};
    struct op *op = client_write(s->clients[0]->client, &args, note_written, &c);

    assert_int_equal(outcome_await(&c, s, op), 0);
    outcome_fini(&c);
}

static bool key_is_found(struct sim *s)
{
    struct read_args args = {.key = s->keys[0]};
    struct outcome c = {0};
    struct op *op = client_read(sim_client_start(s, 1000)->client, &args, note_read, &c);
    bool is_found = outcome_await(&c, s, op) == 0 && record_is_live(&c.read.rec.rec);

    outcome_fini(&c);
    return is_found;
}

/* Returns a cluster that has a key, and a snapshot of node 0. */
static struct sim *cluster_with_snapshot(void)
{
    struct sim_opts opts = {.seed = 1,
                            .n_nodes = 3,
                            .replication_factor = 3,
                            .net = {.delay_us = 1000},
                            .clocks_apart_us = 1000,
                            .repair = true,
                            .scrub_us = SECOND_US,
                            .tombstone_age_us = 10 * SECOND_US,
                            .repair_timeout_ms = 1000};
    struct sim *s;

    assert_int_equal(sim_new(&opts, &s), 0);
    sim_use_key(s, span_str("key"));
    (void)sim_client_start(s, 5000);
    set_key(s, true);
    sim_run(s, 3 * SECOND_US);
    sim_node_take_snapshot(&s->nodes[0]);
    return s;
}

static void restart_from_snapshot(struct sim_node *n)
{
    sim_node_crash(n, FOREVER_US);
    sim_node_revert(n);
    sim_node_start(n);
}

/* Node 2 missed the deletion, and node 1, the only witness, is slow to respond. */
static bool stale_majority_answers(void)
{
    struct sim *s = cluster_with_snapshot();
    bool found;

    sim_node_crash(&s->nodes[2], FOREVER_US);
    set_key(s, false);
    sim_run(s, 3 * SECOND_US);
    sim_node_freeze(&s->nodes[1], s->now_us + SECOND_US / 2);
    restart_from_snapshot(&s->nodes[0]);
    sim_node_start(&s->nodes[2]);
    s->nodes[2].agent->cut_to[1] = s->now_us + FOREVER_US;
    replica_check_mark(s->nodes[2].replica, 1, NULL);
    found = key_is_found(s);
    sim_free(s);
    return found;
}

static void a_node_serves_only_after_its_peers_had_their_say(void **state)
{
    (void)state;
    assert_false(stale_majority_answers());
    planted = SERVES_AT_ONCE;
    assert_true(stale_majority_answers());
}

static bool votes_with_deleted_key(void)
{
    struct sim *s = cluster_with_snapshot();
    bool found;

    set_key(s, false);
    sim_run(s, 60 * SECOND_US);
    for (unsigned i = 0; i < 3; i++)
        assert_true(ballot_is_none(sim_disk_version(s->nodes[i].disk, s->keys[0])));
    restart_from_snapshot(&s->nodes[0]);
    while (sim_node_recovering(&s->nodes[0])) {
        assert_true(s->now_us < FOREVER_US);
        sim_step(s);
    }
    found = !ballot_is_none(sim_disk_version(s->nodes[0].disk, s->keys[0]));
    sim_free(s);
    return found;
}

static void a_key_whose_tombstone_was_dropped_stays_deleted(void **state)
{
    (void)state;
    assert_false(votes_with_deleted_key());
    planted = KEEPS_RECORDS;
    assert_true(votes_with_deleted_key());
}

static void a_witness_that_was_away_still_tells_after_more_writes_and_restarts(void **state)
{
    struct sim *s = cluster_with_snapshot();
    uint64_t incarnation = replica_incarnation(s->nodes[0].replica);

    (void)state;
    sim_node_crash(&s->nodes[2], FOREVER_US);
    set_key(s, false);
    sim_run(s, 3 * SECOND_US);
    sim_node_crash(&s->nodes[1], FOREVER_US);
    restart_from_snapshot(&s->nodes[0]);
    s->nodes[0].reverted = false; /* it gives up on node 1 */
    sim_node_start(&s->nodes[2]);
    for (unsigned i = 0; i < 5; i++) {
        set_key(s, true);
        sim_run(s, 2 * SECOND_US);
        sim_node_crash(&s->nodes[0], 0);
    }
    sim_run(s, SECOND_US);
    assert_true(replica_incarnation(s->nodes[0].replica) == incarnation);
    sim_node_start(&s->nodes[1]);
    sim_run(s, 5 * SECOND_US);
    assert_true(replica_incarnation(s->nodes[0].replica) > incarnation);
    assert_true(replica_votes(s->nodes[0].replica));
    sim_free(s);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reverted_stores_lose_and_revive_nothing),
        cmocka_unit_test(stores_are_reverted_amid_other_losses),
        cmocka_unit_test(stores_are_reverted_while_the_ring_changes),
        cmocka_unit_test_teardown(random_schedules_notice_ignored_marks, unplant),
        cmocka_unit_test_teardown(a_node_serves_only_after_its_peers_had_their_say, unplant),
        cmocka_unit_test_teardown(a_key_whose_tombstone_was_dropped_stays_deleted, unplant),
        cmocka_unit_test(a_witness_that_was_away_still_tells_after_more_writes_and_restarts),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
