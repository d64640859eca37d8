/*
 * sim_exclusive_behind.c - a takeover between two exclusive write-behind mounts. Some messages of
 * the old mount arrive long after it, and so do those of a node that was replaying its journal. The
 * successor holds a larger tree, and keeps creating and deleting the same keys. The checkers:
 *
 *   prefix      the successor first lists a state that the old mount has had since its last barrier
 *   stability   a key that the successor has listed or stored is changed by nobody else, and no
 *               directory hides such a file
 *   progress    no barrier of the successor fails
 *
 * All processes act for one holder. So no delegation stops a late message, as between two of them.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>
#include <sys/stat.h>

#include <cmocka.h>

#include "common/base/log.h"
#include "common/client/journal/redo.h"
#include "common/client/register/seals.h"
#include "common/client/round/client_fence.h"
#include "common/host/budgets.h"
#include "common/proto/attrs/marker.h"
#include "common/proto/key_class.h"
#include "tests/lib/sim/behind.h"
#include "tests/lib/sim/schedule.h"

#define PARENT span_str("p/") /* delegated to the successor, so that it defers the tree's marker */
#define TREE span_str("p/t/")
#define JOURNAL span_of("\0journal/p/t/batch", 18)
#define N_KEYS 8U /* a file, and then the directory of the same name */
#define STATES_MAX 64U
#define USABLE_US 900000U
#define TAKEOVER_US 1400000U
#define HOLD_US 10000000U
#define QUIET_US 50000U
#define TIMEOUT_MS 60000U /* so that no deadline stops a late message */
#define PENDING 1         /* as the result of a call */

/* The part of the mechanism that a run does without. */
static enum part {
    NO_PART,
    FENCE,
    FENCE_ON_CONDITIONS,
    SETTLING,
    SEALS,
    SEALS_OF_NEW_KEYS,
    SEALS_OF_MARKERS,
    SEARCH_FOR_TOMBSTONES,
    CONDITIONS_OF_REPLAY,
    IDS_OF_REPLAY,
    N_PARTS,
} removed;

struct state {
    int64_t stamps[N_KEYS]; /* each write stores a new one as the key's owner; 0: absent */
};

struct run {
    struct sim_tap tap;
    struct sim *sim;
    struct behind old, new;
    struct sim_client *replayer, *other; /* without fence and seals */
    unsigned n_prompt;                   /* requests of the old mount until it fails */
    int64_t stamp;

    struct state history[STATES_MAX]; /* of the old mount */
    unsigned n_states, at_barrier, n_confirmed;
    int old_barrier, replay, call; /* results */

    struct state first, expected, found; /* by the successor */
    bool is_taken[N_KEYS];               /* it has listed or stored the key */
    const char *failure;
};

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(client_list) __real_client_list, __wrap_client_list;
typeof(redo_outcome) __real_redo_outcome, __wrap_redo_outcome;
typeof(seals_found_absent) __real_seals_found_absent, __wrap_seals_found_absent;
typeof(write_begin) __real_write_begin, __wrap_write_begin;

/* Without ids, a replay takes any key that has the expected state to be untouched. */
enum mutation_outcome __wrap_redo_outcome(const struct redo_set *set, const struct redo *rd,
                                          const struct record *cur, enum appliers others)
{
    enum mutation_outcome outcome = __real_redo_outcome(set, rd, cur, others);

    if (rd->report != NULL)
        return outcome;
    if (removed == IDS_OF_REPLAY && rd->base.state == 0 && !record_is_live(cur))
        return MUTATION_PENDING;
    return removed == CONDITIONS_OF_REPLAY && outcome == MUTATION_COPIED ? MUTATION_PENDING
                                                                         : outcome;
}

bool __wrap_seals_found_absent(struct seals *s, struct span key)
{
    return removed == (key_is_marker(key) ? SEALS_OF_MARKERS : SEALS_OF_NEW_KEYS) ||
           __real_seals_found_absent(s, key);
}

struct op *__wrap_client_list(struct client *c, const struct list_args *args, list_done_fn *done,
                              void *arg)
{
    struct list_args changed = *args;

    changed.seeks_any_record &= removed != SEARCH_FOR_TOMBSTONES;
    return __real_client_list(c, &changed, done, arg);
}

struct op *__wrap_write_begin(struct client *c, const struct write_args *args, write_done_fn *done,
                              void *arg)
{
    struct write_args changed = *args;

    changed.fences_condition &= removed != FENCE_ON_CONDITIONS;
    return __real_write_begin(c, &changed, done, arg);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* --- calls --- */

static struct span key_of(unsigned k)
{
    static const char *const keys[N_KEYS] = {"p/t/a", "p/t/a/", "p/t/b", "p/t/b/",
                                             "p/t/c", "p/t/c/", "p/t/d", "p/t/d/"};

    return span_str(keys[k]);
}

static unsigned namesake(unsigned k)
{
    return k ^ 1U;
}

static unsigned draw(struct run *r, unsigned n)
{
    return (unsigned)rng_below(&r->sim->rng, n);
}

static void require(struct run *r, bool holds, const char *failure)
{
    if (!holds && r->failure == NULL)
        r->failure = failure;
}

static void on_done(void *result, int err, const struct err *why)
{
    (void)why;
    *(int *)result = err;
}

static int await(struct run *r, const struct op *op)
{
    assert_non_null(op);
    for (r->call = PENDING; r->call == PENDING;)
        sim_step(r->sim);
    return r->call;
}

static int edit_stamp(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    int64_t stamp = *(const int64_t *)ctx;

    (void)cur, (void)cur_value;
    next->rec = (struct record){.flags = stamp == 0 ? RECORD_TOMBSTONE : 0,
                                .mode = key_is_marker(next->key) ? S_IFDIR : S_IFREG,
                                .uid = (uint32_t)stamp,
                                .rdev = (uint64_t)stamp};
    next->replaces = true;
    return 0;
}

static void on_written(void *result, struct write_result *res)
{
    *(int *)result = res->err;
}

static void put(struct run *r, struct behind *b, struct span key, int64_t stamp)
{
    struct write_args args = {.key = key, .edit = edit_stamp, .ctx = &stamp};

    assert_int_equal(
        await(r, keycache_write(b->cache, b->process->client, &args, on_written, &r->call)), 0);
}

static int barrier(struct run *r, struct behind *b)
{
    return await(r, keycache_barrier(b->cache, b->process->client, on_done, &r->call));
}

/* Creates, replaces or deletes the file or directory of a name, in the cache and in *state. */
static void change(struct run *r, struct behind *b, struct state *state, unsigned k)
{
    if (state->stamps[namesake(k)] != 0)
        k = namesake(k);
    state->stamps[k] = state->stamps[k] != 0 && draw(r, 2) == 0 ? 0 : ++r->stamp;
    put(r, b, key_of(k), state->stamps[k]);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct run *r = arg;
    struct entry e;

    r->found = (struct state){0};
    for (struct cursor c = cursor_of(buf_span(&res->entries)); entry_next(&c, &e) > 0;)
        for (unsigned k = 0; k < N_KEYS; k++)
            if (span_eq(e.key, key_of(k)))
                r->found.stamps[k] = e.uid;
    r->call = res->err;
}

/* Afterwards the cache takes all names that it has not found to be free. */
static void mount_and_list(struct run *r, struct behind *b, struct sim_client *process,
                           struct span tree)
{
    struct keycache_opts opts = {
        .tree = tree, .delay_ms = TIMEOUT_MS, .clean_bytes_max = memory_budget(MEMORY_KEY_CACHE)};
    struct list_args args = {.prefix = TREE, .delimiter = true, .limit = LIST_LIMIT_DEFAULT};

    behind_start(b, process, opts);
    assert_true(behind_hold(b, b == &r->old ? TREE : PARENT, HOLD_US));
    assert_int_equal(await(r, keycache_list(b->cache, process->client, &args, on_listed, r)), 0);
}

/* --- the old mount --- */

static void on_old_barrier(void *arg, int err, const struct err *why)
{
    struct run *r = arg;

    (void)why;
    r->old_barrier = err;
    if (err == 0)
        r->n_confirmed = r->at_barrier;
}

/* Half of the batches have one key, and so need no journal. */
static void start_old_batch(struct run *r)
{
    for (unsigned n = draw(r, 2) == 0 ? 1 : 2 + draw(r, 3); n > 0; n--, r->n_states++) {
        assert_true(r->n_states < STATES_MAX);
        r->history[r->n_states] = r->history[r->n_states - 1];
        change(r, &r->old, &r->history[r->n_states], draw(r, N_KEYS));
    }
    r->at_barrier = r->n_states;
    r->old_barrier = PENDING;
    assert_non_null(keycache_barrier(r->old.cache, r->old.process->client, on_old_barrier, r));
    sim_run(r->sim, QUIET_US);
}

static enum sim_fate delay_some(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                const struct message *m, bool is_answer)
{
    struct run *r = container_of(tap, struct run, tap);

    (void)node;
    if (is_answer || (m->kind != MSG_PREPARE && m->kind != MSG_ACCEPT))
        return SIM_DELIVER;
    if (from == r->old.process && r->n_prompt > 0)
        r->n_prompt--;
    else if (from == r->old.process || (from == r->replayer && !key_is_internal(m->key)))
        return draw(r, 5) > 0 ? SIM_HOLD : SIM_DELIVER;
    return SIM_DELIVER;
}

/* As a node does that finds a batch in the journal. */
static struct op *start_replay(const struct sim_client *node, int *result)
{
    *result = PENDING;
    return journal_replay(node->client, JOURNAL, on_done, result);
}

static void fail_old_mount(struct run *r)
{
    r->n_prompt = draw(r, 40);
    r->sim->tap = &r->tap;
    for (unsigned i = 0; i < 12 && r->old_barrier == 0; i++)
        start_old_batch(r);
    if (draw(r, 2) == 0)
        assert_non_null(start_replay(r->replayer, &r->replay));
    sim_run(r->sim, TAKEOVER_US);
    r->sim->tap = NULL;
}

/* --- the successor --- */

static void take_keys(struct run *r)
{
    for (unsigned k = 0; k < N_KEYS; k++)
        r->is_taken[k] |= r->expected.stamps[k] != 0;
}

static void take_over(struct run *r, struct sim_client *process)
{
    struct client *c = r->other->client;
    struct span root = span_str("");

    if (removed != SETTLING)
        assert_int_equal(await(r, journal_settle(c, JOURNAL, on_done, &r->call)), 0);
    assert_int_equal(await(r, journal_recover(c, root, on_done, &r->call)), 0);
    mount_and_list(r, &r->new, process, root);
    r->first = r->expected = r->found;
    take_keys(r);
    if (draw(r, 2) == 0) { /* the directory has had no marker, but it is not new */
        put(r, &r->new, TREE, ++r->stamp);
        assert_int_equal(barrier(r, &r->new), 0);
    }
}

static void deliver_late(struct run *r, unsigned node)
{
    sim_client_release(r->old.process, node, SIM_DELIVER);
    sim_client_release(r->replayer, node, SIM_DELIVER);
}

/* The late messages to these nodes arrive between the changes and their batch. */
static void store_new_batch(struct run *r, unsigned n_nodes)
{
    assert_true(behind_hold(&r->new, PARENT, HOLD_US));
    for (unsigned k = 0; k < N_KEYS; k += 2)
        if (draw(r, 4) > 0)
            change(r, &r->new, &r->expected, k + (draw(r, 8) == 0));
    for (unsigned node = 0; node < n_nodes; node++)
        deliver_late(r, node);
    sim_run(r->sim, n_nodes > 0 ? draw(r, QUIET_US) : 0);
    require(r, barrier(r, &r->new) == 0, "a barrier of the successor has failed");
    for (unsigned k = 0; k < N_KEYS; k += 2) /* a new file takes the directory's key too */
        r->is_taken[namesake(k)] |= r->expected.stamps[k] != 0 && r->first.stamps[k] == 0;
    take_keys(r);
}

/* --- checkers --- */

/* Each node is down in turn, so that every majority is heard. */
static void check_stability(struct run *r)
{
    struct list_args args = {.prefix = TREE, .limit = LIST_LIMIT_DEFAULT};

    for (unsigned node = 0; node < r->sim->opts.n_nodes; node++) {
        sim_run(r->sim, 2 * (uint64_t)HEALTH_PROBE_US); /* until the last one is known to be back */
        sim_node_crash(&r->sim->nodes[node], TIMEOUT_MS * UINT64_C(1000));
        assert_int_equal(await(r, client_list(r->other->client, &args, on_listed, r)), 0);
        sim_node_start(&r->sim->nodes[node]);
        for (unsigned k = 0; k < N_KEYS; k++)
            require(r, !r->is_taken[k] || r->found.stamps[k] == r->expected.stamps[k],
                    "a key of the successor has changed");
    }
}

static void check_prefix(struct run *r)
{
    bool is_prefix = false;

    for (unsigned i = r->n_confirmed - 1; i < r->n_states; i++)
        is_prefix |= memcmp(&r->first, &r->history[i], sizeof(r->first)) == 0;
    require(r, is_prefix, "the successor has found no prefix with the last barrier");
}

/* --- runs --- */

static void play(struct run *r, struct sim_client *successor)
{
    unsigned n_nodes = r->sim->opts.n_nodes;
    struct sim_node *companion = &r->sim->nodes[draw(r, n_nodes)];
    /* Enough batches push the ids of the old mount's writes out of the records. */
    unsigned n_early = draw(r, 6) == 0 ? 2 * RECENT_MAX : draw(r, 3);

    put(r, &r->old, span_str("p/t/first"), ++r->stamp); /* so that the directory has existed */
    assert_int_equal(barrier(r, &r->old), 0);
    put(r, &r->old, span_str("p/t/first"), 0);
    assert_int_equal(barrier(r, &r->old), 0);
    fail_old_mount(r);
    if (draw(r, 3) == 0)
        sim_node_crash(companion, TIMEOUT_MS * UINT64_C(1000));
    take_over(r, successor);
    for (unsigned i = 0; i < n_early; i++)
        store_new_batch(r, 0);
    sim_node_start(companion);
    store_new_batch(r, draw(r, n_nodes + 1));
    for (unsigned node = 0; node < n_nodes; node++)
        deliver_late(r, node);
    sim_run(r->sim, QUIET_US);
    assert_int_equal(await(r, start_replay(r->other, &r->call)), 0);
    check_stability(r);
    check_prefix(r);
}

/* Returns what has gone wrong, or NULL. */
static const char *run_schedule(uint64_t seed)
{
    struct sim_opts opts = {.seed = seed,
                            .n_nodes = seed % 3 == 0 ? 5 : 3,
                            .replication_factor = 3,
                            .net.delay_us = 500,
                            .has_feeds = true,
                            .clients_probe_all = true};
    struct run r = {.tap.route = delay_some, .n_states = 1, .n_confirmed = 1};
    struct client_fence *fence = client_fence_new();
    struct seals *old_seals = seals_new(SEALS_BYTES_DEFAULT),
                 *seals = seals_new(SEALS_BYTES_DEFAULT);
    struct sim_client *old, *new;

    assert_int_equal(sim_new(&opts, &r.sim), 0);
    old = sim_client_start_exclusive(r.sim, TIMEOUT_MS, fence, old_seals);
    new = sim_client_start_exclusive(r.sim, TIMEOUT_MS, NULL, removed == SEALS ? NULL : seals);
    r.replayer = sim_client_start(r.sim, TIMEOUT_MS);
    r.other = sim_client_start(r.sim, TIMEOUT_MS);
    client_act_for(r.replayer->client, BEHIND_HOLDER);
    client_act_for(r.other->client, BEHIND_HOLDER);
    sim_run(r.sim, 2 * (uint64_t)HEALTH_PROBE_US); /* they learn the cluster's id and the clocks */
    client_fence_begin_renewal(fence, transport_now_us(&old->transport));
    client_fence_renewed(fence, removed == FENCE ? 1000 * USABLE_US : USABLE_US);
    mount_and_list(&r, &r.old, old, TREE);
    play(&r, new);

    client_fence_end(fence);
    while (r.old_barrier == PENDING || r.replay == PENDING)
        sim_step(r.sim);
    behind_kill(&r.old);
    behind_kill(&r.new);
    sim_free(r.sim);
    seals_free(old_seals);
    seals_free(seals);
    client_fence_free(fence);
    return r.failure;
}

static void the_successor_finds_a_prefix_and_keeps_its_keys(void **state)
{
    uint64_t first = schedule_first_seed(1);

    (void)state;
    removed = NO_PART;
    for (uint64_t seed = first; seed < first + schedule_count(1500); seed++) {
        const char *failure = run_schedule(seed);

        if (failure != NULL)
            fail_msg("seed %llu: %s", (unsigned long long)seed, failure);
    }
}

static void each_part_of_the_mechanism_is_needed(void **state)
{
    (void)state;
    for (removed = NO_PART + 1; removed < N_PARTS; removed++) {
        const char *failure = NULL;
        unsigned seed = 0;

        while (failure == NULL && seed < 2000)
            failure = run_schedule(++seed);
        if (failure == NULL)
            fail_msg("no checker misses part %d", removed);
        print_message("without part %d, seed %u: %s\n", removed, seed, failure);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_successor_finds_a_prefix_and_keeps_its_keys),
        cmocka_unit_test(each_part_of_the_mechanism_is_needed),
    };

    log_open("sim", LOG_LEVEL_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
