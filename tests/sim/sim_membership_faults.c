/*
 * sim_membership_faults.c - one or more planted faults for each rule of
 * docs/internals/membership.md. Each has a script that passes without the fault, and shows the
 * expected symptom with it.
 */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/keys/propose.h"
#include "common/client/round/placement.h"
#include "common/cluster/token_table.h"
#include "common/lock/keys.h"
#include "common/proto/rename_note.h"
#include "node/repair/census.h"
#include "node/replica/durable/promises.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/sim/script.h"

#define SECOND_US 1000000ull

/* --- planted faults -------------------------------------------------------------------------- */

static enum fault {
    HONEST,
    NO_EPOCH_CHECK,      /* rule 1 */
    NO_EPOCH_PROMISE,    /* 2 */
    OLD_QUORUM_ONLY,     /* 3 */
    NEW_QUORUM_ONLY,     /* 3 */
    READ_NEVER_COPIES,   /* 4 */
    NO_RESTORE,          /* 5 */
    RESTORE_UNCHOSEN,    /* 5 */
    RESTORE_LATE,        /* 5 */
    SKIP_TOMBSTONES,     /* 6 */
    SKIP_OWN_RECORDS,    /* 6 */
    KEEP_FOREIGN_KEYS,   /* 7 */
    DROP_IN_CLEANUP,     /* 8 */
    ANNOUNCE_OWN_SETS,   /* 9 */
    JOIN_UNANNOUNCED,    /* 10 */
    LAYOUT_BY_MINORITY,  /* agreement */
    LAYOUT_BY_BOTH_RINGS /* agreement */
} fault;

static enum layout_phase held_phase; /* the nodes do not end this one */

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(layout_advance) __real_layout_advance, __wrap_layout_advance;
typeof(promises_enter_epoch) __real_promises_enter_epoch, __wrap_promises_enter_epoch;
typeof(placement_quorum) __real_placement_quorum, __wrap_placement_quorum;
typeof(placement_is_settled) __real_placement_is_settled, __wrap_placement_is_settled;
typeof(replica_erase) __real_replica_erase, __wrap_replica_erase;
typeof(census_verdict) __real_census_verdict, __wrap_census_verdict;

int __wrap_layout_advance(const struct layout *l, struct layout **out, struct err *why)
{
    return l->phase == held_phase ? -EALREADY : __real_layout_advance(l, out, why);
}

void __wrap_promises_enter_epoch(struct promises *p, uint32_t epoch)
{
    __real_promises_enter_epoch(p, fault == NO_EPOCH_PROMISE ? 0 : epoch);
}

struct headcount __wrap_placement_quorum(const struct layout *l, struct span key)
{
    struct headcount need =
        __real_placement_quorum(l, fault == LAYOUT_BY_BOTH_RINGS ? span_str("any") : key);

    if (fault == OLD_QUORUM_ONLY)
        need.next = 0;
    else if (fault == NEW_QUORUM_ONLY && need.next > 0)
        need.ring = 0;
    else if (fault == LAYOUT_BY_MINORITY)
        need.ring = 1;
    return need;
}

bool __wrap_placement_is_settled(const struct layout *l, struct span key, struct headcount holders,
                                 struct ballot version)
{
    if (fault == READ_NEVER_COPIES)
        version.epoch = 0;
    return __real_placement_is_settled(l, key, holders, version);
}

int __wrap_replica_erase(struct replica *r, struct erasure *e)
{
    if (fault != KEEP_FOREIGN_KEYS)
        return __real_replica_erase(r, e);
    e->epoch = replica_layout(r)->epoch;
    e->done = true;
    return 0;
}

struct verdict __wrap_census_verdict(const struct census *c)
{
    struct verdict v = __real_census_verdict(c);

    v.enough |= fault == ANNOUNCE_OWN_SETS && !layout_has_keys(c->layout, c->self);
    return v;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void falsify_request(struct exchange *x, const struct layout *l)
{
    struct message *m = &x->request;

    if (fault == NO_EPOCH_CHECK && m->kind == MSG_READ && m->epoch < l->epoch) {
        m->epoch = l->epoch;
        m->ring = ring_fingerprint(l->ring);
    } else if (fault == NO_RESTORE) {
        m->flags &= ~MSG_RESTORE;
    } else if (fault == RESTORE_UNCHOSEN && m->kind == MSG_ACCEPT &&
               m->record.version.epoch < m->epoch) {
        m->flags |= MSG_RESTORE;
    } else if (fault == RESTORE_LATE && (m->flags & MSG_RESTORE)) {
        m->deadline_ms = 0;
    }
}

static bool lists_tombstone(struct span entries)
{
    struct cursor c = cursor_of(entries);
    struct entry e;

    while (entry_next(&c, &e) == 1) {
        if (e.flags & RECORD_TOMBSTONE)
            return true;
    }
    return false;
}

static void lie(struct exchange *x)
{
    const struct layout *l = replica_layout(x->node->replica);
    uint32_t epoch = x->request.epoch;
    struct answer *a = &x->answer;

    falsify_request(x, l);
    exchange_serve(x, x->node);
    if (x->request.epoch != epoch)
        a->epoch = epoch;
    if (fault == JOIN_UNANNOUNCED && a->kind == ANS_HELLO && l->phase == LAYOUT_JOINING)
        a->recovering = NODE_WHOLE;
    if (a->kind == ANS_KEYS && ((fault == SKIP_TOMBSTONES && lists_tombstone(x->answer_body)) ||
                                (fault == SKIP_OWN_RECORDS && x->from->node == x->node->index))) {
        a->n_entries = 0;
        x->answer_body.len = 0;
    }
}

/* --- steps ----------------------------------------------------------------------------------- */

static void on_proposed(void *arg, int err, const struct err *why)
{
    (void)err, (void)why;
    *(bool *)arg = true;
}

/* Takes next. */
static void propose(struct script *sc, struct sim_client *admin, struct layout *next)
{
    bool done = false;

    assert_non_null(next);
    assert_non_null(client_propose(admin->client, next, on_proposed, &done));
    while (!done)
        sim_step(sc->sim);
    layout_free(next);
}

static struct layout *layout_of(struct script *sc, const char *ring, unsigned factor)
{
    const struct layout *l = sc->sim->layout;
    struct sim_change c = {.change.replication_factor = factor};

    for (unsigned i = 0; i < SIM_CHANGE_NODES_MAX; i++) {
        bool wanted = strchr(ring, 'A' + (int)i) != NULL;

        if (wanted != ring_has(l->ring, i))
            sim_change_node(&c, wanted ? NODE_ADD : NODE_REMOVE, i);
    }
    return sim_change_apply(sc->sim, &c);
}

/* Lets the change go on to this phase, in which the nodes then do their work. */
static void advance(struct script *sc, enum layout_phase phase)
{
    held_phase = phase;
    for (unsigned i = 0; i < 60 && sc->sim->layout->phase != phase; i++)
        sim_run(sc->sim, SECOND_US);
    if (sc->sim->layout->phase != phase)
        workload_complain(&sc->workload, "the change is stuck");
    sim_run(sc->sim, 3 * SECOND_US);
}

static void change(struct script *sc, const char *ring, unsigned factor, enum layout_phase until)
{
    propose(sc, sim_client_start(sc->sim, 1000), layout_of(sc, ring, factor));
    advance(sc, until);
}

static void abort_change(struct script *sc)
{
    struct layout *next;
    struct err why;

    assert_int_equal(layout_abort(sc->sim->layout, &next, &why), 0);
    propose(sc, sim_client_start(sc->sim, 1000), next);
    advance(sc, LAYOUT_STABLE);
}

static void stop_nodes(struct script *sc, const char *nodes)
{
    for (; *nodes != '\0'; nodes++)
        sim_node_crash(script_node(sc, *nodes), 3600 * SECOND_US);
}

static void start(struct script *sc, const char *nodes)
{
    for (; *nodes != '\0'; nodes++)
        sim_node_start(script_node(sc, *nodes));
    sim_run(sc->sim, SECOND_US);
}

static void half_write(struct script *sc, const char *promise, const char *store)
{
    script_abandon(sc, script_prepare(sc, HISTORY_APPEND, promise), store);
}

/* An operation that must not succeed with these nodes alone. */
static void attempt(struct script *sc, struct sim_client *cl, enum history_kind kind,
                    const char *nodes)
{
    script_reach(sc, cl, nodes);
    script_begin(sc, cl, kind);
    sim_run(sc->sim, SECOND_US);
    script_abandon(sc, cl, "");
}

/* --- scripts --------------------------------------------------------------------------------- */

static void stale_reader(struct script *sc)
{
    struct sim_client *stale = script_client(sc);

    change(sc, "ABCDE", 5, LAYOUT_STABLE);
    script_do(sc, HISTORY_SET, "CDE");
    attempt(sc, stale, HISTORY_READ, "AB");
}

static void migration_misses_two_rivals(struct script *sc)
{
    change(sc, "ABFGH", 5, LAYOUT_JOINING);
    half_write(sc, "ACD", "A");
    half_write(sc, "CDE", "B");
    stop_nodes(sc, "AB");
    advance(sc, LAYOUT_CLEANUP);
    start(sc, "AB");
    script_do(sc, HISTORY_READ, "AFG");
    script_do(sc, HISTORY_READ, "BFG");
}

static void write_behind_the_migration(struct script *sc)
{
    change(sc, "DEF", 3, LAYOUT_MOVING);
    attempt(sc, script_client(sc), HISTORY_SET, "AB");
    advance(sc, LAYOUT_STABLE);
    script_do(sc, HISTORY_READ, "DE");
}

static void write_before_an_abort(struct script *sc)
{
    change(sc, "DEF", 3, LAYOUT_MOVING);
    attempt(sc, script_client(sc), HISTORY_SET, "DE");
    abort_change(sc);
    script_do(sc, HISTORY_READ, "AB");
}

static void read_behind_the_migration(struct script *sc)
{
    change(sc, "DEF", 3, LAYOUT_MOVING);
    half_write(sc, "ABDE", "AB");
    script_do(sc, HISTORY_READ, "ABDE");
    advance(sc, LAYOUT_STABLE);
    script_do(sc, HISTORY_READ, "DE");
}

static void key_at_rest(struct script *sc)
{
    struct ballot version;

    script_do(sc, HISTORY_SET, "ABC");
    version = script_version(sc, 'A');
    change(sc, "DEF", 3, LAYOUT_STABLE);
    if (ballot_cmp(script_version(sc, 'D'), version) != 0)
        workload_complain(&sc->workload, "the ETag has changed");
    for (const char *old = "ABC"; *old != '\0'; old++)
        assert_false(sim_node_has_foreign_keys(script_node(sc, *old)));
}

static void restore_after_a_drop(struct script *sc)
{
    struct rule *delay = script_rule(
        sc, (struct rule){.from = "A", .to = "C", .kinds = KIND(ACCEPT), .fate = SIM_HOLD});

    script_do(sc, HISTORY_SET, "AB");
    script_repair(sc, 'A');
    delay->fate = SIM_DELIVER;
    script_do(sc, HISTORY_DELETE, "ABC");
    sim_run(sc->sim, SECOND_US);
    assert_true(script_await_drop(sc, 'C'));
    sim_client_release(script_node(sc, 'A')->agent, 2, SIM_DELIVER);
    script_do(sc, HISTORY_READ, "BC");
}

static void staying_node_missed_a_deletion(struct script *sc)
{
    script_do(sc, HISTORY_SET, "ABC");
    script_do(sc, HISTORY_DELETE, "BC");
    stop_nodes(sc, "A");
    change(sc, "ADE", 3, LAYOUT_CLEANUP);
    start(sc, "A");
    script_do(sc, HISTORY_READ, "AD");
}

static void old_minority_becomes_a_majority(struct script *sc)
{
    struct rule *apart =
        script_rule(sc, (struct rule){.from = "ABC", .to = "ABC", .kinds = KIND(KEYS)});

    for (unsigned i = 0; i < 3; i++) {
        static const char *const self[] = {"A", "B", "C"};

        script_rule(sc, (struct rule){.from = self[i], .to = self[i]});
    }
    half_write(sc, "ABDE", "AB");
    half_write(sc, "DEFG", "C");
    apart->fate = SIM_RESET;
    change(sc, "ABC", 3, LAYOUT_CLEANUP);
    script_do(sc, HISTORY_READ, "AB");
    script_do(sc, HISTORY_READ, "BC");
}

static void key_returns_after_a_drop(struct script *sc)
{
    script_do(sc, HISTORY_SET, "ABC");
    change(sc, "ABC", 1, LAYOUT_STABLE);
    script_do(sc, HISTORY_DELETE, "A");
    assert_true(script_await_drop(sc, 'A'));
    change(sc, "ABC", 3, LAYOUT_STABLE);
    script_do(sc, HISTORY_READ, "BC");
}

static void node_sleeps_through_two_changes(struct script *sc)
{
    const char sleeper[] = {(char)('A' + ring_replicas(sc->sim->ring, sc->key)[3]), '\0'};
    char readers[] = {'A', sleeper[0], sleeper[0] == 'B' ? 'C' : 'B', '\0'};

    script_do(sc, HISTORY_SET, "ABCD");
    stop_nodes(sc, sleeper);
    change(sc, "ABCD", 3, LAYOUT_CLEANUP);
    script_do(sc, HISTORY_DELETE, "ABCD");
    held_phase = LAYOUT_STABLE;
    assert_false(script_await_drop(sc, 'A'));
    for (unsigned i = 0; fault == DROP_IN_CLEANUP && i < 3; i++) {
        struct sim_node *n = &sc->sim->nodes[ring_replicas(sc->sim->ring, sc->key)[i]];
        struct store *store = sim_disk_inside(n->disk);

        assert_int_equal(store->ops->drop(store, sc->key), 0);
    }
    change(sc, "ABCD", 4, LAYOUT_CLEANUP);
    start(sc, sleeper);
    script_do(sc, HISTORY_READ, readers);
}

static void new_owner_loses_its_disk_and_layout(struct script *sc)
{
    struct rule *deaf, *mute;

    script_do(sc, HISTORY_SET, "ABC");
    change(sc, "DEF", 3, LAYOUT_JOINING);
    script_rule(sc, (struct rule){.from = "F", .kinds = KIND(KEYS), .fate = SIM_HOLD});
    advance(sc, LAYOUT_MOVING);
    stop_nodes(sc, "F");
    advance(sc, LAYOUT_CLEANUP);
    start(sc, "F");
    deaf = script_rule(sc, (struct rule){.to = "D", .fate = SIM_RESET});
    mute = script_rule(sc, (struct rule){.from = "D", .fate = SIM_RESET});
    script_rule(sc, (struct rule){.from = "D", .to = "D"});
    script_wipe(sc, 'D');
    sim_run(sc->sim, SECOND_US);
    deaf->fate = mute->fate = SIM_DELIVER;
    script_await_voting(sc, 'D');
    script_do(sc, HISTORY_READ, "DF");
}

static void slow_node_joins_beside_a_dead_one(struct script *sc)
{
    struct rule *mute = script_rule(sc, (struct rule){.from = "D", .fate = SIM_RESET});

    stop_nodes(sc, "A");
    change(sc, "ABD", 3, LAYOUT_JOINING);
    held_phase = LAYOUT_CLEANUP;
    sim_run(sc->sim, 10 * SECOND_US);
    mute->fate = SIM_DELIVER;
    advance(sc, LAYOUT_CLEANUP);
}

static void rival_proposals(struct script *sc)
{
    struct sim_client *first = script_client(sc), *second = script_client(sc);
    struct layout *rival = layout_of(sc, "ABC", 1);
    struct err why;

    script_rule(sc, (struct rule){.from = "ABC", .fate = SIM_RESET});
    script_reach(sc, first, "AB");
    script_reach(sc, second, "C");
    propose(sc, first, layout_of(sc, "ABC", 2));
    propose(sc, second, rival);
    if (!sim_layouts_sound(sc->sim, &why))
        workload_complain(&sc->workload, "%s", why.msg);
}

static void abort_after_the_new_nodes_died(struct script *sc)
{
    change(sc, "DEF", 3, LAYOUT_MOVING);
    script_do(sc, HISTORY_SET, "ABDE");
    stop_nodes(sc, "DEF");
    abort_change(sc);
    script_do(sc, HISTORY_READ, "BC");
}

/* --- tests ----------------------------------------------------------------------------------- */

struct planted {
    void (*script)(struct script *sc);
    unsigned n_nodes;
    enum fault fault;
    const char *symptom; /* a part of the complaint; NULL: the history is not linearizable */
};

static void run(struct script *sc, const struct planted *p, enum fault with, uint64_t seed)
{
    fault = with;
    script_init(sc, (struct sim_opts){.seed = seed, .n_nodes = p->n_nodes});
    sc->lie = lie;
    p->script(sc);
}

static void only_the_fault_fails(void **state)
{
    const struct planted *p = *state;

    for (unsigned i = 0; i < schedule_count(3); i++) {
        struct script sc;

        run(&sc, p, HONEST, schedule_first_seed(1) + i);
        assert_true(script_fini(&sc, stderr));
        run(&sc, p, p->fault, schedule_first_seed(1) + i);
        if (p->symptom != NULL)
            assert_non_null(strstr(sc.workload.complaint, p->symptom));
        assert_int_equal(script_fini(&sc, NULL), p->symptom != NULL);
    }
}

static void random_schedules_reveal_a_missing_majority(void **state)
{
    struct schedule sc = {.n_nodes = 1,
                          .replication_factor = 1,
                          .least_factor = 1,
                          .repair = true,
                          .shape = SHAPE_LATE};
    struct schedule_result r = {0};
    FILE *nowhere = fopen("/dev/null", "w");

    (void)state;
    assert_non_null(nowhere);
    fault = OLD_QUORUM_ONLY;
    held_phase = LAYOUT_STABLE;
    for (sc.seed = schedule_first_seed(1); r.n_broken == 0; sc.seed++) {
        assert_true(sc.seed < schedule_first_seed(1) + 1000);
        schedule_run(&sc, nowhere, &r);
    }
    print_message("revealed by seed %u\n", (unsigned)sc.seed - 1);
    assert_int_equal(fclose(nowhere), 0);
}

static void a_wiped_sole_founder_rejoins_with_a_slow_clock(void **state)
{
    struct script sc;

    (void)state;
    fault = HONEST;
    script_init(&sc, (struct sim_opts){.n_nodes = 1});
    script_do(&sc, HISTORY_SET, "A");
    change(&sc, "ABC", 3, LAYOUT_STABLE);
    script_node(&sc, 'A')->clock.wall_base -= 3600 * SECOND_US;
    script_wipe(&sc, 'A');
    while (script_node(&sc, 'A')->view.epoch == 0)
        sim_step(sc.sim);
    script_restart(&sc, 'A'); /* before it has announced itself */
    sim_run(sc.sim, 5 * SECOND_US);
    script_do(&sc, HISTORY_READ, "AB");
    assert_true(script_fini(&sc, stderr));
}

static void assert_has_not_spread(struct script *sc, struct ballot version)
{
    for (const char *node = "BCDEF"; *node != '\0'; node++)
        assert_int_not_equal(ballot_cmp(script_version(sc, *node), version), 0);
}

static void a_move_restores_no_record_of_a_minority(void **state)
{
    struct ballot beaten;
    struct script sc;

    (void)state;
    fault = HONEST;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    script_do(&sc, HISTORY_SET, "ABC");
    half_write(&sc, "AB", "A");
    beaten = script_version(&sc, 'A');
    change(&sc, "DEF", 3, LAYOUT_MOVING);
    assert_has_not_spread(&sc, beaten);
    script_repair(&sc, 'A');
    assert_has_not_spread(&sc, beaten);
    advance(&sc, LAYOUT_STABLE);
    script_do(&sc, HISTORY_READ, "DEF");
    assert_true(script_fini(&sc, stderr));
}

static void moving_begins_only_when_all_joining_nodes_vote(void **state)
{
    struct script sc;
    struct rule *mute;

    (void)state;
    fault = HONEST;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    mute = script_rule(&sc, (struct rule){.from = "D", .fate = SIM_RESET});
    change(&sc, "ABD", 3, LAYOUT_JOINING);
    held_phase = LAYOUT_MOVING;
    sim_run(sc.sim, 20 * SECOND_US);
    assert_int_equal(sc.sim->layout->phase, LAYOUT_JOINING);
    mute->fate = SIM_DELIVER;
    advance(&sc, LAYOUT_STABLE);
    assert_true(script_fini(&sc, stderr));
}

/* In turn, each of the staying, leaving and joining nodes is the only one whose PREPAREs arrive. */
static void any_node_may_propose_the_next_phase(void **state)
{
    static const char *const others[] = {"BCD", "ACD", "ABD", "ABC"};

    (void)state;
    fault = HONEST;
    for (unsigned i = 0; i < 4; i++) {
        struct script sc;

        script_init(&sc, (struct sim_opts){.n_nodes = 3});
        script_rule(&sc,
                    (struct rule){.from = others[i], .kinds = KIND(PREPARE), .fate = SIM_RESET});
        change(&sc, "ABD", 3, LAYOUT_MOVING);
        assert_int_equal(sc.sim->layout->phase, LAYOUT_MOVING);
        advance(&sc, LAYOUT_STABLE);
        assert_true(script_fini(&sc, stderr));
    }
}

/* A user's key becomes the source of a pending rename. */
static int edit_state(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    struct rename_ref rename = {
        .id = {.counter = 1, .proposer = 1}, .from = next->key, .to = span_str("target")};

    (void)ctx, (void)cur, (void)cur_value;
    if (!key_is_internal(next->key))
        notes_add_intent(next->notes, rename, &(struct effect){.kind = EFFECT_DELETE});
    return value_copy(span_str("state"), &next->value);
}

static void on_state_written(void *version, struct write_result *res)
{
    assert_int_equal(res->err, 0);
    *(struct ballot *)version = res->rec.rec.version;
}

static void the_keys_of_locks_renames_and_tokens_move(void **state)
{
    struct lock_key table, lease;
    const struct span keys[] = {lock_key_make(LOCK_TABLE_PREFIX, 1, &table),
                                lock_key_make(LOCK_LEASE_PREFIX, 1, &lease), TOKEN_TABLE_KEY,
                                span_str("source")};
    struct ballot versions[4] = {0};
    struct script sc;

    (void)state;
    fault = HONEST;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    for (unsigned i = 0; i < 4; i++) {
        struct write_args args = {.key = keys[i], .edit = edit_state};

        assert_non_null(client_write(sim_client_start(sc.sim, 1000)->client, &args,
                                     on_state_written, &versions[i]));
        script_quiesce(&sc);
        assert_false(ballot_is_none(versions[i]));
    }
    change(&sc, "DEF", 3, LAYOUT_MOVING);
    advance(&sc, LAYOUT_STABLE);
    for (unsigned i = 0; i < 4; i++) {
        for (const char *node = "DEF"; *node != '\0'; node++) {
            struct ballot moved = sim_disk_version(script_node(&sc, *node)->disk, keys[i]);

            assert_int_equal(ballot_cmp(moved, versions[i]), 0);
        }
    }
    assert_true(script_fini(&sc, stderr));
}

/* A move does not wait for a dead node as such. */
static void moving_ends_only_when_a_new_majority_has_copied(void **state)
{
    struct script sc;
    struct rule *delay;

    (void)state;
    fault = HONEST;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    script_do(&sc, HISTORY_SET, "ABC");
    change(&sc, "DEF", 3, LAYOUT_JOINING);
    delay = script_rule(&sc, (struct rule){.from = "EF", .kinds = KIND(KEYS), .fate = SIM_HOLD});
    advance(&sc, LAYOUT_MOVING);
    stop_nodes(&sc, "EF");
    held_phase = LAYOUT_CLEANUP;
    sim_run(sc.sim, 20 * SECOND_US);
    assert_int_equal(sc.sim->layout->phase, LAYOUT_MOVING);
    delay->fate = SIM_DELIVER;
    start(&sc, "E");
    advance(&sc, LAYOUT_CLEANUP);
    start(&sc, "F");
    script_do(&sc, HISTORY_READ, "EF");
    assert_true(script_fini(&sc, stderr));
}

static struct buf known;

/* In their responses to polls, the other nodes know of a newer store of D. */
static void outdate_in_polls(struct exchange *x)
{
    const struct sim_node *d = script_node(x->script, 'D');

    exchange_serve(x, x->node);
    if (x->answer.kind != ANS_HELLO || x->request.node != MESSAGE_NODE_NONE || x->node == d)
        return;
    buf_clear(&known);
    answer_add_known(&known, d->index, replica_incarnation(d->replica) + 2);
    x->answer.n_known = 1;
    x->answer.known = buf_span(&known);
}

static void the_report_of_a_lost_store_ends_no_phase(void **state)
{
    struct script sc;

    (void)state;
    fault = HONEST;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    script_do(&sc, HISTORY_SET, "ABC");
    change(&sc, "ABD", 3, LAYOUT_MOVING);
    sc.lie = outdate_in_polls;
    sim_run(sc.sim, 3 * SECOND_US); /* earlier polls end */
    held_phase = LAYOUT_STABLE;
    sim_run(sc.sim, 20 * SECOND_US);
    assert_int_equal(sc.sim->layout->phase, LAYOUT_MOVING);
    sc.lie = NULL;
    buf_fini(&known);
    advance(&sc, LAYOUT_STABLE);
    assert_true(script_fini(&sc, stderr));
}

#define PLANTED(fault, script, n_nodes, symptom)                                                   \
    {                                                                                              \
#fault, only_the_fault_fails, NULL, NULL, &(struct planted)                                \
        {                                                                                          \
            script, n_nodes, fault, symptom                                                        \
        }                                                                                          \
    }

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        PLANTED(NO_EPOCH_CHECK, stale_reader, 3, NULL),
        PLANTED(NO_EPOCH_PROMISE, migration_misses_two_rivals, 5, NULL),
        PLANTED(OLD_QUORUM_ONLY, write_behind_the_migration, 3, NULL),
        PLANTED(NEW_QUORUM_ONLY, write_before_an_abort, 3, NULL),
        PLANTED(READ_NEVER_COPIES, read_behind_the_migration, 3, NULL),
        PLANTED(NO_RESTORE, key_at_rest, 3, "ETag"),
        PLANTED(RESTORE_UNCHOSEN, migration_misses_two_rivals, 5, NULL),
        PLANTED(RESTORE_LATE, restore_after_a_drop, 3, NULL),
        PLANTED(SKIP_TOMBSTONES, staying_node_missed_a_deletion, 3, NULL),
        PLANTED(SKIP_OWN_RECORDS, old_minority_becomes_a_majority, 7, NULL),
        PLANTED(KEEP_FOREIGN_KEYS, key_returns_after_a_drop, 3, NULL),
        PLANTED(DROP_IN_CLEANUP, node_sleeps_through_two_changes, 4, NULL),
        PLANTED(ANNOUNCE_OWN_SETS, new_owner_loses_its_disk_and_layout, 3, NULL),
        PLANTED(JOIN_UNANNOUNCED, slow_node_joins_beside_a_dead_one, 3, "stuck"),
        PLANTED(LAYOUT_BY_MINORITY, rival_proposals, 3, "two layouts"),
        PLANTED(LAYOUT_BY_BOTH_RINGS, abort_after_the_new_nodes_died, 3, "stuck"),
        cmocka_unit_test(random_schedules_reveal_a_missing_majority),
        cmocka_unit_test(a_move_restores_no_record_of_a_minority),
        cmocka_unit_test(moving_begins_only_when_all_joining_nodes_vote),
        cmocka_unit_test(any_node_may_propose_the_next_phase),
        cmocka_unit_test(the_keys_of_locks_renames_and_tokens_move),
        cmocka_unit_test(moving_ends_only_when_a_new_majority_has_copied),
        cmocka_unit_test(the_report_of_a_lost_store_ends_no_phase),
        cmocka_unit_test(a_wiped_sole_founder_rejoins_with_a_slow_clock),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
