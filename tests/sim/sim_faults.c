/*
 * sim_faults.c - tests of the tests: when a rule of the protocol is broken on purpose, a simulated
 * cluster loses, doubles or invents writes, and the checks of the simulation notice.
 *
 * Rules for replicas and the network are broken in the sim (struct sim_lies), those for the client
 * and for repair by functions that the linker puts in place of the real ones. Random schedules
 * reveal the crude lies. Each of the others has a script, which must pass without the lie.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "node/replica/durable/incarnations.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/sim/script.h"

/* --- what the linker replaces (--wrap) ------------------------------------------------------- */

static bool minority_is_enough;

unsigned __real_ring_majority(const struct ring *r);
unsigned __wrap_ring_majority(const struct ring *r);

unsigned __wrap_ring_majority(const struct ring *r)
{
    return minority_is_enough ? 1 : __real_ring_majority(r);
}

static bool recovery_ignores_floors;

int __real_replica_recovered(struct replica *r, uint64_t floor);
int __wrap_replica_recovered(struct replica *r, uint64_t floor);

int __wrap_replica_recovered(struct replica *r, uint64_t floor)
{
    return __real_replica_recovered(r, recovery_ignores_floors ? 0 : floor);
}

/*
 * How a node remembers the incarnations of other nodes can be changed in three ways:
 *
 *   any_life_counts         a lie: each incarnation that was heard of counts as announced
 *   announced_are_given_up  a lie: even those that did announce are given up, and not told so
 *   impatient               a node gives up an incarnation as soon as it may. This is no lie:
 *                           waiting longer would prove nothing
 */
static bool any_life_counts, announced_are_given_up, impatient;

uint64_t __real_incarnations_highest(const struct incarnations *in, unsigned node);
uint64_t __wrap_incarnations_highest(const struct incarnations *in, unsigned node);

uint64_t __wrap_incarnations_highest(const struct incarnations *in, unsigned node)
{
    uint64_t highest = __real_incarnations_highest(in, node);

    /* Incarnations are odd; even numbers stand above given-up ones. */
    return announced_are_given_up && highest > 0 && highest % 2 == 0 ? highest - 1 : highest;
}

uint64_t __real_incarnations_whole(const struct incarnations *in, unsigned node);
uint64_t __wrap_incarnations_whole(const struct incarnations *in, unsigned node);

uint64_t __wrap_incarnations_whole(const struct incarnations *in, unsigned node)
{
    return any_life_counts || announced_are_given_up ? __wrap_incarnations_highest(in, node)
                                                     : __real_incarnations_whole(in, node);
}

int __real_incarnations_learn(struct incarnations *in, unsigned node, uint64_t incarnation,
                              bool is_whole);
int __wrap_incarnations_learn(struct incarnations *in, unsigned node, uint64_t incarnation,
                              bool is_whole);

int __wrap_incarnations_learn(struct incarnations *in, unsigned node, uint64_t incarnation,
                              bool is_whole)
{
    return __real_incarnations_learn(in, node, incarnation, is_whole && !announced_are_given_up);
}

int __real_incarnations_on_hello(struct incarnations *in, unsigned node, uint64_t incarnation,
                                 enum node_state state, uint64_t now_us);
int __wrap_incarnations_on_hello(struct incarnations *in, unsigned node, uint64_t incarnation,
                                 enum node_state state, uint64_t now_us);

int __wrap_incarnations_on_hello(struct incarnations *in, unsigned node, uint64_t incarnation,
                                 enum node_state state, uint64_t now_us)
{
    static uint64_t n_calls;
    int err;

    if (announced_are_given_up || impatient)
        now_us += INCARNATION_SILENT_US * n_calls++;
    if (!announced_are_given_up)
        return __real_incarnations_on_hello(in, node, incarnation, state, now_us);
    err = __real_incarnations_on_hello(in, node, incarnation, NODE_RECOVERING, now_us);
    if (err == 0 && state == NODE_ANNOUNCING) /* as if incarnation 1 had voted all along */
        err = __real_incarnations_on_hello(in, node, 1, NODE_WHOLE, now_us + INCARNATION_SILENT_US);
    return err;
}

/* --- what is asserted ------------------------------------------------------------------------ */

/*
 * Runs up to `most` schedules like sc, with the seeds after its own, until one is found wrong.
 * Returns how many it took, or 0. Discards what is printed.
 */
static unsigned first_caught(struct schedule sc, unsigned most)
{
    FILE *nowhere = fopen("/dev/null", "w");
    unsigned caught = 0;

    assert_non_null(nowhere);
    for (unsigned n = 1; n <= most && caught == 0; n++) {
        struct schedule_result r;

        sc.seed++;
        schedule_run(&sc, nowhere, &r);
        if (r.n_broken > 0)
            caught = n;
    }
    fclose(nowhere);
    return caught;
}

/* Without the lie, all schedules must be good. */
static void assert_honest(struct schedule sc, unsigned count)
{
    memset(&sc.lies, 0, sizeof sc.lies);
    for (sc.seed = 1; sc.seed <= count; sc.seed++) {
        struct schedule_result r;

        schedule_run(&sc, stderr, &r);
        assert_true(r.good);
    }
}

#define HONEST_LEAST 20u

/* The lie in sc must be noticed within so many schedules. Honest ones must all be good. */
static void assert_caught(struct schedule sc, unsigned within)
{
    unsigned caught = first_caught(sc, within);

    print_message("the first schedule that reveals it: %u (0: none)\n", caught);
    assert_true(caught > 0);
    minority_is_enough = false;
    assert_honest(sc, schedule_count(caught > HONEST_LEAST ? caught : HONEST_LEAST));
}

static struct schedule lying(struct sim_lies lies, unsigned faults)
{
    return (struct schedule){.n_nodes = 3, .replication_factor = 3, .faults = faults, .lies = lies};
}

/* The same for nodes that repair. */
static struct schedule repairing(struct sim_lies lies, unsigned faults, enum schedule_shape shape)
{
    struct schedule sc = lying(lies, faults);

    sc.repair = true;
    sc.shape = shape;
    return sc;
}

/* --- rules for replicas and clients ---------------------------------------------------------- */

static void acknowledging_without_storing_is_noticed(void **state)
{
    (void)state;
    assert_caught(lying((struct sim_lies){.skip_put = 100}, CHAOS_WITHOUT_LOSS), 300);
}

static void a_node_that_goes_on_without_its_disk_is_noticed(void **state)
{
    (void)state;
    assert_caught(lying((struct sim_lies){.forget_disk = true}, CHAOS_WITHOUT_LOSS), 300);
}

static void reporting_what_was_not_settled_is_noticed(void **state)
{
    (void)state;
    assert_caught(lying((struct sim_lies){.ignore_settling = true}, CHAOS_WITHOUT_LOSS), 300);
}

static void not_knowing_one_s_own_write_again_is_noticed(void **state)
{
    (void)state;
    assert_caught(lying((struct sim_lies){.hide_own_writes = true}, CHAOS_WITHOUT_LOSS), 300);
}

static void counting_a_minority_is_noticed(void **state)
{
    (void)state;
    minority_is_enough = true;
    assert_caught(lying((struct sim_lies){0}, CHAOS_WITHOUT_LOSS), 300);
}

/* --- rules for nodes that repair ------------------------------------------------------------- */

static void taking_damage_for_absence_is_noticed(void **state)
{
    (void)state;
    assert_caught(repairing((struct sim_lies){.hide_damage = true}, CHAOS_DAMAGE | CHAOS_CRASH_NODE,
                            SHAPE_LATE),
                  300);
}

static void a_node_may_give_up_lives_at_once(void **state)
{
    struct schedule late = repairing((struct sim_lies){0}, CHAOS_WIPE, SHAPE_LATE);
    struct schedule lives = repairing((struct sim_lies){0},
                                      CHAOS_WIPE | CHAOS_SET_CLOCK | CHAOS_CRASH_NODE, SHAPE_LIVES);

    (void)state;
    impatient = true;
    assert_honest(late, schedule_count(100));
    assert_honest(lives, schedule_count(100));
    impatient = false;
}

static void writers_may_retry_around_a_drop(void **state)
{
    (void)state;
    assert_honest(repairing((struct sim_lies){0}, CHAOS_CUT, SHAPE_DEAF_WRITERS),
                  schedule_count(100));
}

/* --- scripts --------------------------------------------------------------------------------- */

static void promise_meets(struct script *sc, void (*fault)(struct script *sc, char node))
{
    struct sim_client *low = script_prepare(sc, HISTORY_APPEND, "AB");
    struct sim_client *high = script_prepare(sc, HISTORY_APPEND, "BC");

    fault(sc, 'B');
    script_await_voting(sc, 'B');
    script_finish(sc, low, "AB");
    script_finish(sc, high, "BC");
    script_do(sc, HISTORY_READ, "BC");
}

static void restart_after_a_promise(struct script *sc)
{
    promise_meets(sc, script_restart);
}

static void lost_disk_after_a_promise(struct script *sc)
{
    promise_meets(sc, script_wipe);
}

static void lost_disk_after_a_write(struct script *sc)
{
    script_do(sc, HISTORY_SET, "AB");
    script_wipe(sc, 'B');
    script_await_voting(sc, 'B');
    script_do(sc, HISTORY_READ, "BC");
}

static void lost_disk_during_a_prepare(struct script *sc)
{
    struct sim_client *low = script_client(sc), *high = script_client(sc);

    script_rule(sc, (struct rule){.client = high, .to = "AC", .fate = SIM_HOLD});
    script_begin(sc, high, HISTORY_APPEND);
    script_wipe(sc, 'B');
    script_await_voting(sc, 'B');
    script_reach(sc, low, "AB");
    script_begin(sc, low, HISTORY_APPEND);
    script_finish(sc, low, "AB");
    script_finish(sc, high, "BC");
    script_do(sc, HISTORY_READ, "BC");
}

static void overtaken_write(struct script *sc)
{
    struct sim_client *slow = script_prepare(sc, HISTORY_APPEND, "ABC");

    script_do(sc, HISTORY_APPEND, "ABC");
    script_finish(sc, slow, "ABC");
    script_do(sc, HISTORY_READ, "ABC");
}

static void condition_fails_on_the_retry(struct script *sc)
{
    struct sim_client *creator;

    script_do(sc, HISTORY_SET, "ABC");
    script_abandon(sc, script_prepare(sc, HISTORY_DELETE, "AB"), "A");
    creator = script_prepare(sc, HISTORY_CREATE, "AB");
    sim_client_release(creator, 0, SIM_DELIVER);
    script_abandon(sc, script_prepare(sc, HISTORY_TOUCH, "BC"), "");
    script_finish(sc, creator, "BC");
    script_restart(sc, 'B'); /* ends the creator's grace period; the clocks stand still */
    script_do(sc, HISTORY_READ, "AB");
}

/* Leaves a record on A alone, and returns a writer with a higher ballot that has not seen it. */
static struct sim_client *beat_a_record(struct script *sc)
{
    script_abandon(sc, script_prepare(sc, HISTORY_APPEND, "AB"), "A");
    return script_prepare(sc, HISTORY_APPEND, "BC");
}

static void read_around(struct script *sc, struct sim_client *writer)
{
    script_do(sc, HISTORY_READ, "AB");
    script_abandon(sc, writer, "C");
    script_do(sc, HISTORY_READ, "BC");
}

static void recovery_meets_a_beaten_record(struct script *sc)
{
    struct sim_client *writer = beat_a_record(sc);

    script_wipe(sc, 'B');
    script_await_voting(sc, 'B');
    read_around(sc, writer);
}

static void repair_meets_a_beaten_record(struct script *sc)
{
    struct sim_client *writer = beat_a_record(sc);

    script_repair(sc, 'A');
    read_around(sc, writer);
}

static void late_hello_of_a_lost_disk(struct script *sc)
{
    struct rule *mute = script_rule(sc, (struct rule){.from = "B", .fate = SIM_HOLD});
    struct sim_node *b = script_node(sc, 'B');
    struct sim_client *lost;

    script_rule(sc, (struct rule){.from = "AC", .to = "B", .fate = SIM_RESET});
    b->clock.wall_base += 10 * SCRIPT_TIMEOUT_US;
    script_wipe(sc, 'B');
    lost = b->agent;
    sim_run(sc->sim, HEALTH_PROBE_US);
    mute->fate = SIM_DELIVER;
    b->clock.wall_base -= 5 * SCRIPT_TIMEOUT_US;
    script_wipe(sc, 'B');
    script_await_voting(sc, 'B');
    sim_client_release(lost, 0, SIM_DELIVER);
    sim_run(sc->sim, SCRIPT_TIMEOUT_US);
}

static void replica_misses_a_deletion(struct script *sc)
{
    script_rule(sc, (struct rule){.from = "AB", .to = "C", .fate = SIM_RESET});
    script_do(sc, HISTORY_SET, "ABC");
    script_do(sc, HISTORY_DELETE, "AB");
    (void)script_await_drop(sc, 'B');
    script_do(sc, HISTORY_READ, "BC");
}

static void replica_misses_a_drop(struct script *sc)
{
    struct sim_client *low = script_client(sc);

    script_rule(sc, (struct rule){.to = "C", .kinds = KIND(DROP), .fate = SIM_RESET});
    script_do(sc, HISTORY_SET, "ABC");
    script_do(sc, HISTORY_DELETE, "ABC");
    assert_true(script_await_drop(sc, 'B'));
    sim_run(sc->sim, HEALTH_PROBE_US);
    script_reach(sc, low, "AB");
    script_begin(sc, low, HISTORY_SET);
    script_finish(sc, low, "AB");
    script_do(sc, HISTORY_READ, "BC");
}

static void retry_after_a_deletion(struct script *sc)
{
    struct sim_client *deaf = script_prepare(sc, HISTORY_CREATE, "ABC");

    script_rule(sc, (struct rule){.client = deaf, .answers = true, .fate = SIM_HOLD});
    for (unsigned i = 0; i < 3; i++)
        sim_client_release(deaf, i, SIM_DELIVER);
    script_quiesce(sc);
    script_do(sc, HISTORY_DELETE, "ABC");
    assert_true(script_await_drop(sc, 'A'));
    for (unsigned i = 0; i < 3; i++)
        sim_client_release(deaf, i, SIM_RESET);
    script_finish(sc, deaf, "ABC");
    script_do(sc, HISTORY_READ, "ABC");
}

/* C shows A's records to other nodes, so a recovery copies what only one node has. */
static void echo_one_node(struct exchange *x)
{
    struct answer own;

    exchange_serve(x, x->node);
    own = x->answer;
    if (x->node != script_node(x->script, 'C') || x->from->node == SIM_NO_NODE ||
        (own.kind != ANS_KEYS && own.kind != ANS_STATE))
        return;
    x->request.deadline_ms = 0;
    exchange_serve(x, script_node(x->script, 'A'));
    x->answer.clock_ms = own.clock_ms;
    x->answer.incarnation = own.incarnation;
    x->answer.n_known = own.n_known;
    x->answer.known = own.known;
}

/* C is full and has an older record than B, so no READ can settle the key. */
static void recovery_copies_the_newest_record_once_all_have_promised(void **state)
{
    struct rule *no_promise;
    struct ballot newest;
    struct script sc;

    (void)state;
    script_init(&sc, (struct sim_opts){.n_nodes = 3});
    script_do(&sc, HISTORY_SET, "ABC");
    sim_disk_set_full(script_node(&sc, 'C')->disk, true);
    script_do(&sc, HISTORY_SET, "AB");
    newest = script_version(&sc, 'B');
    no_promise = script_rule(
        &sc, (struct rule){.from = "A", .to = "C", .kinds = KIND(PREPARE), .fate = SIM_RESET});
    script_wipe(&sc, 'A');
    sim_run(sc.sim, 3 * SCRIPT_TIMEOUT_US);
    assert_true(sim_node_recovering(script_node(&sc, 'A')));
    assert_true(ballot_is_none(script_version(&sc, 'A')));
    no_promise->fate = SIM_DELIVER;
    script_await_voting(&sc, 'A');
    assert_int_equal(ballot_cmp(script_version(&sc, 'A'), newest), 0);
    assert_true(script_fini(&sc, stderr));
}

struct planted {
    void (*script)(struct script *sc);
    /* One of these is the fault: */
    struct sim_opts opts;
    void (*lie)(struct exchange *x);
    bool *flag;
};

static bool passes(struct planted p, uint64_t seed, FILE *out)
{
    struct script sc;
    bool superseded;

    p.opts.seed = seed;
    p.opts.n_nodes = 3;
    p.opts.slow_nodes = true;
    if (p.flag != NULL)
        *p.flag = true;
    script_init(&sc, p.opts);
    sc.lie = p.lie;
    p.script(&sc);
    if (p.flag != NULL)
        *p.flag = false;
    superseded = replica_superseded(script_node(&sc, 'B')->replica);
    return script_fini(&sc, out) && !superseded;
}

static void only_the_fault_fails(void **state)
{
    const struct planted *p = *state;

    for (unsigned i = 0; i < schedule_count(10); i++) {
        uint64_t seed = schedule_first_seed(1) + i;

        assert_true(passes((struct planted){.script = p->script}, seed, stderr));
        assert_false(passes(*p, seed, NULL));
    }
}

#define SCRIPTED(name, fault)                                                                      \
    {#name " with " #fault, only_the_fault_fails, NULL, NULL,                                      \
     &(struct planted){.script = name, fault}}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(acknowledging_without_storing_is_noticed),
        cmocka_unit_test(a_node_that_goes_on_without_its_disk_is_noticed),
        cmocka_unit_test(reporting_what_was_not_settled_is_noticed),
        cmocka_unit_test(not_knowing_one_s_own_write_again_is_noticed),
        cmocka_unit_test(counting_a_minority_is_noticed),
        cmocka_unit_test(taking_damage_for_absence_is_noticed),
        cmocka_unit_test(a_node_may_give_up_lives_at_once),
        cmocka_unit_test(writers_may_retry_around_a_drop),
        cmocka_unit_test(recovery_copies_the_newest_record_once_all_have_promised),
        SCRIPTED(restart_after_a_promise, .opts.lies.forget_floor = true),
        SCRIPTED(lost_disk_after_a_promise, .flag = &recovery_ignores_floors),
        SCRIPTED(lost_disk_after_a_write, .opts.lies.vote_while_recovering = true),
        SCRIPTED(lost_disk_during_a_prepare, .opts.lies.hide_incarnations = true),
        SCRIPTED(lost_disk_during_a_prepare, .flag = &announced_are_given_up),
        SCRIPTED(overtaken_write, .opts.lies.accept_superseded = true),
        SCRIPTED(condition_fails_on_the_retry, .opts.lies.settle_lazily = true),
        SCRIPTED(recovery_meets_a_beaten_record, .lie = echo_one_node),
        SCRIPTED(repair_meets_a_beaten_record, .opts.lies.copy_blindly = true),
        SCRIPTED(late_hello_of_a_lost_disk, .flag = &any_life_counts),
        SCRIPTED(replica_misses_a_deletion, .opts.lies.drop_some = true),
        SCRIPTED(replica_misses_a_drop, .opts.lies.drop_promises = true),
        SCRIPTED(retry_after_a_deletion, .opts.tombstone_age_us = 50000),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
