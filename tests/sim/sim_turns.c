/*
 * sim_turns.c - a hundred clients of one key, at unequal distances.
 *
 * The key is a counter, and each write adds one. So the history is linearizable if no two writes
 * return the same count, and no operation returns less than one that had ended before it began.
 * No operation of a live client may fail, none may be overtaken without bound, and the messages of
 * a write must not grow with the number of writers.
 */
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "common/base/minmax.h"
#include "tests/lib/sim/schedule.h"

#define KEY span_str("counter")
#define N_NODES 3U
#define TIMEOUT_MS 5000U
#define ACTORS_MAX 400U
#define WRITES_MAX 4096U
#define UNSHARED_MESSAGES 5U /* two PREPAREs and three ACCEPTs */

enum trouble {
    NO_TROUBLE,
    HOLDERS_DIE,
    ARBITER_DIES,
    ARBITER_FREEZES,
    MAJORITY_DIES,
    MAJORITY_FREEZES,
};

struct scenario {
    unsigned n_writers, n_readers; /* each has a client of its own ... */
    unsigned n_clients;            /* ... unless this is set */
    unsigned n_ops;                /* of each */
    uint64_t distance_us;          /* one way, of the farthest client; every third is near */
    uint64_t think_us;
    unsigned n_unqueued; /* writers that never ask for a turn, like released programs */
    bool prepares;       /* a writer reads with a promise first, as open(O_TRUNC) does */
    unsigned straggle;   /* as in sim_net */
    enum trouble trouble;
};

struct actor {
    struct run *run;
    struct sim_client *process;
    struct timer timer;
    unsigned index, n_left;
    struct op *op;
    uint64_t least;   /* the highest count that had been returned when its operation began */
    uint64_t drafted; /* by its last edit */
    uint64_t began_us;
};

struct run {
    struct scenario is;
    struct sim *sim;
    struct sim_tap tap;
    struct actor actors[ACTORS_MAX];
    unsigned n_running;

    uint64_t highest; /* count that an operation has returned */
    bool was_returned[WRITES_MAX];
    unsigned n_written, n_created, n_unknown, n_failed, n_killed;
    int last_err;
    unsigned n_write_messages, n_read_messages;
    uint64_t most_overtaken; /* writes that completed during one operation */
    uint64_t trouble_us, last_end_us;
    unsigned arbiter;
};

static bool is_writer(const struct actor *a)
{
    return a->index < a->run->is.n_writers;
}

static uint64_t count_of(struct value v)
{
    struct cursor c = cursor_of(value_span(v));

    return v.len > 0 ? cursor_u64(&c) : 0;
}

/* --- operations ------------------------------------------------------------------------------- */

static void end_operation(struct actor *a, int err, const struct err *why)
{
    struct run *r = a->run;
    struct sim *s = r->sim;
    bool may_fail =
        r->is.trouble == MAJORITY_DIES || r->is.trouble == MAJORITY_FREEZES || err == -EUSERS;

    a->op = NULL;
    if (err < 0 && !a->process->killed) {
        if (!may_fail)
            fail_msg("seed %" PRIu64 ": actor %u failed after %" PRIu64 " ms: %s", s->opts.seed,
                     a->index, (s->now_us - a->began_us) / 1000, why->msg);
        r->n_failed++;
        r->last_err = err;
    }
    r->last_end_us = s->now_us;
    if (err == 0)
        r->most_overtaken = max_u64(r->most_overtaken, r->highest - a->least);
    if (err < 0 || a->process->killed || --a->n_left == 0)
        r->n_running--;
    else
        sim_timer_set(s, &a->timer, s->now_us + rng_below(&s->rng, r->is.think_us + 1), NULL);
}

static int add_one(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct actor *a = ctx;
    struct buf bytes = {0};
    int err;

    (void)cur;
    a->drafted = count_of(cur_value) + 1;
    buf_u64(&bytes, a->drafted);
    err = value_copy(buf_span(&bytes), &next->value);
    buf_fini(&bytes);
    return err;
}

/* A write that another has built upon does not learn its count. The total accounts for those. */
static void on_written(void *arg, struct write_result *res)
{
    struct actor *a = arg;
    struct run *r = a->run;

    if (res->err == 0 && res->rec_is == WRITE_AS_DRAFTED) {
        assert_in_range(a->drafted, a->least + 1, WRITES_MAX - 1);
        assert_false(r->was_returned[a->drafted]);
        r->was_returned[a->drafted] = true;
        r->highest = max_u64(r->highest, a->drafted);
    }
    r->n_written += res->err == 0;
    r->n_created += res->err == 0 && !res->existed;
    r->n_unknown += res->err < 0 && !res->certain;
    end_operation(a, res->err, &res->why);
}

static void start_write(struct actor *a)
{
    struct write_args args = {.key = KEY,
                              .edit = add_one,
                              .ctx = a,
                              .want_value = true,
                              .unqueued = a->index < a->run->is.n_unqueued};

    a->op = client_write(a->process->client, &args, on_written, a);
    assert_non_null(a->op);
}

static void on_read(void *arg, struct read_result *res)
{
    struct actor *a = arg;

    if (res->err == 0) {
        assert_true(count_of(res->value) >= a->least);
        a->run->highest = max_u64(a->run->highest, count_of(res->value));
    }
    if (res->err == 0 && is_writer(a))
        start_write(a);
    else
        end_operation(a, res->err, &res->why);
}

static void start_read(struct actor *a)
{
    struct read_args args = {
        .key = KEY, .want_value = true, .length = READ_ALL, .prepare = is_writer(a)};

    a->op = client_read(a->process->client, &args, on_read, a);
    assert_non_null(a->op);
}

static void begin_operation(struct timer *t)
{
    struct actor *a = container_of(t, struct actor, timer);

    a->least = a->run->highest;
    a->began_us = a->run->sim->now_us;
    if (is_writer(a) && !a->run->is.prepares)
        start_write(a);
    else
        start_read(a);
}

/* --- trouble ---------------------------------------------------------------------------------- */

#define HOLDERS_KILLED 10U
#define WRITES_BEFORE_TROUBLE 40U

static enum sim_fate count_message(struct sim_tap *tap, const struct sim_client *from,
                                   unsigned node, const struct message *m, bool is_answer)
{
    struct run *r = container_of(tap, struct run, tap);

    if (is_answer || m->kind == MSG_HELLO)
        return SIM_DELIVER;
    if (m->kind == MSG_TURN && r->trouble_us == 0)
        r->arbiter = node;
    if (r->is.n_clients == 0 && from->index >= r->is.n_writers)
        r->n_read_messages++;
    else
        r->n_write_messages++;
    /* Once the queue has formed, only the holder of a turn sends a PREPARE. */
    if (r->is.trouble == HOLDERS_DIE && m->kind == MSG_PREPARE && from->index < r->is.n_writers &&
        r->n_killed < HOLDERS_KILLED && r->n_written > WRITES_BEFORE_TROUBLE + 7 * r->n_killed &&
        !from->killed) {
        r->actors[from->index].process->killed = true;
        r->n_killed++;
    }
    return SIM_DELIVER;
}

static void make_trouble(struct run *r)
{
    struct sim *s = r->sim;
    enum trouble trouble = r->is.trouble;

    r->trouble_us = s->now_us;
    for (unsigned i = 0; i < N_NODES; i++) {
        bool is_arbiter = i == r->arbiter;

        if (trouble == (is_arbiter ? ARBITER_DIES : MAJORITY_DIES))
            sim_node_kill(&s->nodes[i]);
        if (trouble == (is_arbiter ? ARBITER_FREEZES : MAJORITY_FREEZES))
            sim_node_freeze(&s->nodes[i], s->now_us + UINT64_C(3600000000));
    }
}

/* --- a run ------------------------------------------------------------------------------------ */

static void start_actors(struct run *r)
{
    unsigned n_actors = r->is.n_writers + r->is.n_readers;
    unsigned n_clients = r->is.n_clients != 0 ? r->is.n_clients : n_actors;
    struct sim *s = r->sim;

    assert_true(n_actors <= ACTORS_MAX);
    for (unsigned i = 0; i < n_clients; i++) {
        struct sim_client *process = sim_client_start(s, TIMEOUT_MS);

        process->distance_us = i % 3 == 0 ? 0 : rng_below(&s->rng, r->is.distance_us + 1);
    }
    sim_run(s, 2 * (uint64_t)HEALTH_PROBE_US); /* the clients greet the nodes */
    for (unsigned i = 0; i < n_actors; i++) {
        r->actors[i] = (struct actor){.run = r,
                                      .process = s->clients[i % n_clients],
                                      .timer.fire = begin_operation,
                                      .index = i,
                                      .n_left = r->is.n_ops};
        sim_timer_set(s, &r->actors[i].timer, s->now_us + rng_below(&s->rng, r->is.think_us + 1),
                      NULL);
    }
    r->n_running = n_actors;
}

static void check_total(struct run *r)
{
    struct actor reader = {.run = r,
                           .process = sim_client_start(r->sim, TIMEOUT_MS),
                           .index = ACTORS_MAX,
                           .n_left = 1,
                           .least = r->highest};

    r->sim->tap = NULL;
    r->n_running = 1;
    start_read(&reader);
    while (r->n_running > 0)
        sim_step(r->sim);
    assert_in_range(r->highest, r->n_written, r->n_written + r->n_unknown);
    assert_in_range(r->n_created, r->n_unknown == 0 ? 1 : 0, 1);
}

/* Returns the finished run, which is valid until the next. */
static const struct run *run(uint64_t seed, struct scenario scenario)
{
    struct sim_opts opts = {.seed = seed,
                            .n_nodes = N_NODES,
                            .replication_factor = N_NODES,
                            .net = {.delay_us = seed % 2 == 0 ? 300 : 2000,
                                    .linger_us = 8000,
                                    .straggle = scenario.straggle},
                            .clocks_apart_us = 20000,
                            .clients_probe_all = true,
                            .as_shipped = true};
    static struct run r;

    r = (struct run){.is = scenario, .tap.route = count_message};
    assert_int_equal(sim_new(&opts, &r.sim), 0);
    r.sim->tap = &r.tap;
    start_actors(&r);
    while (r.n_running > 0) {
        sim_step(r.sim);
        if (r.trouble_us == 0 && r.n_written >= WRITES_BEFORE_TROUBLE)
            make_trouble(&r);
    }
    if (scenario.trouble != MAJORITY_DIES && scenario.trouble != MAJORITY_FREEZES)
        check_total(&r);
    if (getenv("KVFS_SIM_COUNT") != NULL)
        print_message("seed %" PRIu64 ": %u writes of %.1f messages, %u of readers; overtaken by "
                      "%" PRIu64 "\n",
                      seed, r.n_written, (double)r.n_write_messages / r.n_written,
                      r.n_read_messages, r.most_overtaken);
    sim_free(r.sim);
    r.sim = NULL;
    return &r;
}

/* A write waits for one write of each other writer, and at the start for a few more. */
static void check_fair_and_cheap(const struct run *r, unsigned messages_max)
{
    assert_int_equal(r->n_failed, 0);
    assert_in_range(r->most_overtaken, 1, 2 * r->is.n_writers);
    assert_in_range(r->n_write_messages, UNSHARED_MESSAGES, messages_max * r->n_written);
}

/* A loop with the variable `seed`. */
#define FOR_EACH_SEED()                                                                            \
    for (uint64_t seed = schedule_first_seed(1), end = seed + schedule_count(20); seed < end;      \
         seed++)

/* --- tests ------------------------------------------------------------------------------------ */

static void a_sole_writer_asks_for_no_turn(void **state)
{
    const struct run *r =
        run(1, (struct scenario){.n_writers = 1, .n_ops = 30, .think_us = 900000});

    (void)state;
    assert_in_range(r->n_write_messages, 3 * 30, UNSHARED_MESSAGES * 30);
}

static void near_writers_take_turns(void **state)
{
    (void)state;
    FOR_EACH_SEED()
    check_fair_and_cheap(run(seed, (struct scenario){.n_writers = 100, .n_ops = 4}),
                         2 * UNSHARED_MESSAGES);
}

static void writers_and_readers_at_unequal_distances(void **state)
{
    struct scenario s = {.n_writers = 100, .n_readers = 100, .n_ops = 4, .distance_us = 30000};

    (void)state;
    FOR_EACH_SEED()
    {
        const struct run *r = run(seed, s);

        check_fair_and_cheap(r, 4 * UNSHARED_MESSAGES);
        assert_in_range(r->n_read_messages, 1, 5 * s.n_readers * s.n_ops);
    }
}

static void writers_that_come_and_go(void **state)
{
    struct scenario s = {
        .n_writers = 100, .n_readers = 20, .n_ops = 4, .distance_us = 15000, .think_us = 6000000};

    (void)state;
    FOR_EACH_SEED()
    check_fair_and_cheap(run(seed, s), 4 * UNSHARED_MESSAGES);
}

/* Many hold a reservation, so that more writes are in doubt at once than `recent` can list. */
static void writers_that_all_begin_with_a_reservation(void **state)
{
    struct scenario s = {.n_writers = 100, .n_ops = 2, .prepares = true};

    (void)state;
    FOR_EACH_SEED()
    check_fair_and_cheap(run(seed, s), 4 * UNSHARED_MESSAGES);
}

/* As HTTP clients behind three nodes. The last waits far longer than its timeout. */
static void many_writers_in_few_processes(void **state)
{
    struct scenario s = {.n_writers = 300, .n_clients = 3, .n_ops = 2, .distance_us = 15000};

    (void)state;
    FOR_EACH_SEED()
    check_fair_and_cheap(run(seed, s), 2 * UNSHARED_MESSAGES);
}

/* One attempt of a write may create the key, and another replace a record that is never chosen. */
static void exactly_one_writer_learns_that_it_created_the_key(void **state)
{
    struct scenario s = {.n_writers = 4, .n_ops = 1, .think_us = 3000, .straggle = 500};
    uint64_t first = schedule_first_seed(1);

    (void)state;
    for (uint64_t seed = first; seed < first + schedule_count(10000); seed++)
        assert_int_equal(run(seed, s)->n_created, 1);
}

static void writers_without_turns_are_not_starved(void **state)
{
    struct scenario s = {.n_writers = 30, .n_unqueued = 3, .n_ops = 20, .distance_us = 5000};

    (void)state;
    FOR_EACH_SEED()
    assert_int_equal(run(seed, s)->n_written, s.n_writers * s.n_ops);
}

static void holders_die(void **state)
{
    struct scenario s = {
        .n_writers = 100, .n_ops = 3, .distance_us = 15000, .trouble = HOLDERS_DIE};

    (void)state;
    FOR_EACH_SEED()
    {
        const struct run *r = run(seed, s);

        assert_int_equal(r->n_killed, HOLDERS_KILLED);
        check_fair_and_cheap(r, 4 * UNSHARED_MESSAGES);
    }
}

static void the_arbiter_dies_or_freezes(void **state)
{
    struct scenario s = {.n_writers = 100, .n_readers = 20, .n_ops = 3, .distance_us = 15000};

    (void)state;
    FOR_EACH_SEED()
    {
        s.trouble = seed / 2 % 2 == 0 ? ARBITER_DIES : ARBITER_FREEZES;
        check_fair_and_cheap(run(seed, s), 4 * UNSHARED_MESSAGES);
    }
}

static void a_live_arbiter_does_not_hide_a_dead_majority(void **state)
{
    struct scenario s = {.n_writers = 100, .n_ops = 3, .distance_us = 15000};

    (void)state;
    FOR_EACH_SEED()
    {
        const struct run *r;

        s.trouble = seed / 2 % 2 == 0 ? MAJORITY_DIES : MAJORITY_FREEZES;
        r = run(seed, s);
        assert_int_equal(r->last_err, -EHOSTDOWN);
        /* The last success may be reported, and its successor begin, a few messages later. */
        assert_in_range(r->last_end_us - r->trouble_us, 0, TIMEOUT_MS * 1000 + 6 * s.distance_us);
    }
}

static void a_wait_has_an_end_that_names_contention(void **state)
{
    struct scenario s = {.n_writers = 400, .n_clients = 20, .n_ops = 1, .distance_us = 150000};
    const struct run *r = run(2, s);

    (void)state;
    assert_int_equal(r->last_err, -EUSERS);
    assert_int_equal(r->n_unknown, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_sole_writer_asks_for_no_turn),
        cmocka_unit_test(near_writers_take_turns),
        cmocka_unit_test(writers_and_readers_at_unequal_distances),
        cmocka_unit_test(writers_that_come_and_go),
        cmocka_unit_test(writers_that_all_begin_with_a_reservation),
        cmocka_unit_test(many_writers_in_few_processes),
        cmocka_unit_test(exactly_one_writer_learns_that_it_created_the_key),
        cmocka_unit_test(writers_without_turns_are_not_starved),
        cmocka_unit_test(holders_die),
        cmocka_unit_test(the_arbiter_dies_or_freezes),
        cmocka_unit_test(a_live_arbiter_does_not_hide_a_dead_majority),
        cmocka_unit_test(a_wait_has_an_end_that_names_contention),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
