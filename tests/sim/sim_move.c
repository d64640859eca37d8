/*
 * sim_move.c - clients move directories into each other, amid faults, and are killed at each step.
 * Every directory has a number, and one file, whose number is FILE_BASE more.
 */
#include <errno.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/move/steps.h"
#include "common/proto/attrs/attr_list.h"
#include "common/proto/rename_note.h"
#include "tests/lib/sim/admin.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/unit/edits.h"

#define N_DIRS 5U
#define N_ACTORS 3U
#define N_MOVES 6U /* of each actor */
#define FILE_BASE 100U
#define KEYS_MAX 64U
#define PATH_LEN 64U

static const char *const first_tree[N_DIRS] = {"a/", "a/s/", "a/s/t/", "b/", "c/"};

/* --- planted faults --------------------------------------------------------------------------- */

static enum { HONEST, INNER_MOVES_IGNORED, OTHER_CLAIMS_IGNORED } planted;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(entry_next) __real_entry_next, __wrap_entry_next;
typeof(survey_move) __real_survey_move, __wrap_survey_move;

int __wrap_entry_next(struct cursor *c, struct entry *out)
{
    int got = __real_entry_next(c, out);

    if (got > 0 && planted == INNER_MOVES_IGNORED)
        out->no_xattrs = true;
    return got;
}

struct op *__wrap_survey_move(struct client *c, struct span key, struct move_survey *out,
                              op_done_fn *done, void *arg)
{
    return __real_survey_move(c, planted == OTHER_CLAIMS_IGNORED ? span_str("none/") : key, out,
                              done, arg);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* --- single operations ------------------------------------------------------------------------ */

struct outcome {
    bool done;
    int err;
};

struct tree {
    struct outcome outcome;
    unsigned n;
    char keys[KEYS_MAX][PATH_LEN];
    uint64_t numbers[KEYS_MAX];
    uint32_t owners[KEYS_MAX];
};

static int wait_for(struct sim_client *cl, const struct op *op, const struct outcome *o)
{
    assert_non_null(op);
    while (!o->done)
        sim_step(cl->sim);
    return o->err;
}

static void on_ended(void *arg, int err, const struct err *why)
{
    (void)why;
    *(struct outcome *)arg = (struct outcome){true, err};
}

static void on_written(void *arg, struct write_result *res)
{
    on_ended(arg, res->err, NULL);
}

static int put_edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    (void)cur, (void)cur_value;
    next->rec.rdev = *(const uint64_t *)ctx;
    next->rec.flags = next->rec.rdev == 0 ? RECORD_TOMBSTONE : 0;
    next->rec.uid = (uint32_t)next->rec.rdev; /* so no two keys have the same rights */
    return 0;
}

/* Number 0 deletes the key. */
static void put(struct sim_client *cl, const char *key, uint64_t number)
{
    struct write_args args = {.key = span_str(key), .edit = put_edit, .ctx = &number};
    struct outcome o = {0};

    assert_int_equal(wait_for(cl, client_write(cl->client, &args, on_written, &o), &o), 0);
}

static void on_listed(void *arg, struct list_result *res)
{
    struct cursor c = cursor_of(buf_span(&res->entries));
    struct tree *t = arg;
    struct entry e;

    for (t->n = 0; res->err == 0 && entry_next(&c, &e) > 0; t->n++) {
        (void)snprintf(t->keys[t->n], PATH_LEN, "%.*s", (int)e.key.len, e.key.data);
        t->numbers[t->n] = e.rdev;
        t->owners[t->n] = e.uid;
    }
    t->outcome = (struct outcome){true, res->err};
}

static void list_tree(struct sim_client *cl, struct tree *t)
{
    struct list_args all = {.limit = KEYS_MAX};

    t->outcome.done = false;
    assert_int_equal(wait_for(cl, client_list(cl->client, &all, on_listed, t), &t->outcome), 0);
}

static int await_move(struct sim_client *cl, const char *key, enum await_role role)
{
    struct await_args args = {span_str(key), role};
    struct outcome o = {0};

    return wait_for(cl, client_await_move(cl->client, &args, on_ended, &o), &o);
}

static int move(struct sim_client *cl, const char *from, const char *to, bool noreplace)
{
    struct move_args args = {.from = span_str(from), .to = span_str(to), .noreplace = noreplace};
    struct outcome o = {0};

    return wait_for(cl, client_move(cl->client, &args, on_ended, &o), &o);
}

static const char *keys_of(struct sim_client *cl)
{
    static char text[KEYS_MAX * PATH_LEN];
    struct tree t;
    size_t len = 0;

    list_tree(cl, &t);
    text[0] = 0;
    for (unsigned i = 0; i < t.n; i++)
        len += (size_t)snprintf(text + len, sizeof(text) - len, i > 0 ? " %s" : "%s", t.keys[i]);
    return text;
}

#define FIRST_KEYS "a/ a/f a/s/ a/s/f a/s/t/ a/s/t/f b/ b/f c/ c/f"
#define MOVED_KEYS "b/ b/f b/x/ b/x/f b/x/s/ b/x/s/f b/x/s/t/ b/x/s/t/f c/ c/f"

static struct sim_client *plant_tree(uint64_t seed, bool repair)
{
    struct sim_opts opts = {.seed = seed,
                            .n_nodes = seed % 2 ? 3 : 5,
                            .replication_factor = 3,
                            .net = {.delay_us = 1000},
                            .clocks_apart_us = 1000000,
                            .repair = repair,
                            .may_batch = true,
                            .scrub_us = 20000000,
                            .tombstone_age_us = 200000000,
                            .repair_timeout_ms = 1000};
    struct sim_client *cl;
    struct sim *sim;
    char key[PATH_LEN];

    assert_int_equal(sim_new(&opts, &sim), 0);
    cl = sim_client_start(sim, 20000);
    for (unsigned i = 0; i < N_DIRS; i++) {
        (void)snprintf(key, sizeof(key), "%sf", first_tree[i]);
        put(cl, first_tree[i], i + 1);
        put(cl, key, FILE_BASE + i + 1);
    }
    return cl;
}

/* --- the checker ------------------------------------------------------------------------------ */

static uint64_t number_of_parent(const struct tree *t, const char *key)
{
    size_t len = strlen(key) - 1;

    while (len > 0 && key[len - 1] != '/')
        len--;
    for (unsigned i = 0; i < t->n; i++) {
        if (strlen(t->keys[i]) == len && strncmp(t->keys[i], key, len) == 0)
            return t->numbers[i];
    }
    return len == 0 ? UINT64_MAX : 0;
}

/* Ends the moves that were abandoned, as a mount does that walks the tree. */
static const char *check_tree(struct sim_client *cl)
{
    unsigned n_names[FILE_BASE + N_DIRS + 1] = {0};
    struct tree t;

    for (unsigned pass = 0; pass < 2; pass++) {
        list_tree(cl, &t);
        for (unsigned i = 0; i < t.n; i++) {
            if (key_is_marker(span_str(t.keys[i])))
                assert_int_equal(await_move(cl, t.keys[i], AWAIT_OR_COMPLETE), 0);
        }
    }
    list_tree(cl, &t);
    for (unsigned i = 0; i < t.n; i++) {
        uint64_t parent = number_of_parent(&t, t.keys[i]);

        if (t.numbers[i] == 0 || parent == 0)
            return "a directory is left without a number or a marker";
        if (t.numbers[i] > FILE_BASE && t.numbers[i] - FILE_BASE != parent)
            return "a file is in another directory";
        if (n_names[t.numbers[i]]++ > 0)
            return "something has two names";
    }
    return t.n == 2 * N_DIRS ? NULL : "something has no name";
}

/* --- random moves ----------------------------------------------------------------------------- */

struct actor {
    struct run *run;
    struct sim_client *client;
    unsigned n_left;
    struct tree tree;
    struct move_args args;
    char to[2 * PATH_LEN];
};

struct run {
    struct actor actors[N_ACTORS];
    unsigned n_busy, n_moved, n_failed;
};

static void look(struct actor *a);

static void on_moved(void *arg, int err, const struct err *why)
{
    struct actor *a = arg;

    (void)why;
    a->run->n_moved += err == 0;
    a->run->n_failed += err < 0 && err != -ENOENT && err != -ENOTEMPTY;
    look(a);
}

static bool is_directory(const struct tree *t, unsigned i)
{
    return i < t->n && t->numbers[i] != 0 && t->numbers[i] < FILE_BASE;
}

static void on_looked(void *arg, struct list_result *res)
{
    struct actor *a = arg;
    struct rng *rng = &a->client->sim->rng;
    struct tree *t = &a->tree;

    on_listed(t, res);
    for (unsigned tries = 0; tries < 20; tries++) {
        unsigned from = rng_next(rng) % (t->n + 1), parent = rng_next(rng) % (t->n + 1);
        bool in_root = !is_directory(t, parent);

        (void)snprintf(a->to, sizeof(a->to), "%s%c/", in_root ? "" : t->keys[parent],
                       (char)('x' + rng_next(rng) % 2));
        if (!is_directory(t, from) || span_has_prefix(span_str(a->to), span_str(t->keys[from])))
            continue;
        a->args = (struct move_args){
            .from = span_str(t->keys[from]), .to = span_str(a->to), .number = t->numbers[from]};
        if (!in_root && planted != OTHER_CLAIMS_IGNORED)
            a->args.parent_number = t->numbers[parent];
        assert_non_null(client_move(a->client->client, &a->args, on_moved, a));
        return;
    }
    look(a);
}

static void look(struct actor *a)
{
    struct list_args all = {.limit = KEYS_MAX};

    if (a->n_left-- > 0 && !a->client->killed)
        assert_non_null(client_list(a->client->client, &all, on_looked, a));
    else
        a->run->n_busy--;
}

enum trouble { NO_TROUBLE, FAULTS, FAULTS_AND_CHANGES };

static const char *run_random(struct run *run, uint64_t seed, enum trouble trouble)
{
    struct sim *sim = plant_tree(seed, true)->sim;
    struct chaos chaos = {.sim = sim,
                          .faults = CHAOS_WITHOUT_LOSS & ~CHAOS_SET_CLOCK,
                          .gap_us = 150000,
                          .length_us = 300000,
                          .only_node = CHAOS_ANY_NODE,
                          .n_kills = 2};
    struct admin admin = {.sim = sim, .n_left = 2, .gap_us = 200000};
    const char *violation;

    *run = (struct run){.n_busy = N_ACTORS};
    if (trouble == FAULTS_AND_CHANGES) {
        sim->opts.least_factor = 3;
        admin_start(&admin);
    }
    if (trouble != NO_TROUBLE) {
        sim->net = (struct sim_net){
            .delay_us = 1000, .lose = 5, .duplicate = 50, .linger = 20, .linger_us = 300000};
        chaos_start(&chaos);
    }
    for (unsigned i = 0; i < N_ACTORS; i++) {
        run->actors[i] = (struct actor){
            run, sim_client_start(sim, trouble != NO_TROUBLE ? 600 : 5000), .n_left = N_MOVES};
        look(&run->actors[i]);
    }
    while (run->n_busy > 0)
        sim_step(sim);
    chaos_end(&chaos);
    admin_assert_finished(&admin, seed);
    sim_run(sim, trouble != NO_TROUBLE ? 6000000 : 0); /* repair decides what a minority has */
    planted = HONEST;
    violation = check_tree(sim_client_start(sim, 20000));
    sim_free(sim);
    if (violation == NULL && trouble == NO_TROUBLE && run->n_failed > 0)
        return "a move failed without a fault";
    return violation;
}

static void run_batch(unsigned usual, enum trouble trouble)
{
    unsigned n_moved = 0, n_failed = 0;
    struct run run;

    for (unsigned i = 0; i < schedule_count(usual); i++) {
        uint64_t seed = schedule_first_seed(1) + i;
        const char *violation = run_random(&run, seed, trouble);

        if (violation != NULL)
            fail_msg("KVFS_SIM_SEED=%" PRIu64 ": %s", seed, violation);
        n_moved += run.n_moved;
        n_failed += run.n_failed;
    }
    assert_true(n_moved > 0 && (n_failed > 0 || trouble != FAULTS));
}

static void crossing_and_nested_moves_leave_a_tree(void **state)
{
    (void)state;
    run_batch(100, NO_TROUBLE);
}

static void the_tree_is_whole_after_faults(void **state)
{
    (void)state;
    run_batch(200, FAULTS);
}

static void the_tree_is_whole_after_changes_of_the_ring(void **state)
{
    (void)state;
    run_batch(20, FAULTS_AND_CHANGES);
}

static void the_checker_catches_planted_faults(void **state)
{
    (void)state;
    for (unsigned fault = INNER_MOVES_IGNORED; fault <= OTHER_CLAIMS_IGNORED; fault++) {
        const char *violation = NULL;
        struct run run;

        for (uint64_t seed = 1; seed < 300 && violation == NULL; seed++) {
            planted = fault;
            violation = run_random(&run, seed, NO_TROUBLE);
        }
        assert_non_null(violation);
    }
}

/* --- a mover that stops at each step ---------------------------------------------------------- */

struct stopper {
    struct sim_tap tap;
    struct sim_client *mover;
    unsigned n_left;   /* requests */
    uint64_t pause_us; /* 0: it is killed */
    const struct record *leaves;
};

static enum sim_fate count_down(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                const struct message *m, bool is_answer)
{
    struct stopper *s = container_of(tap, struct stopper, tap);

    (void)node, (void)m;
    if (from == s->mover && !is_answer && s->n_left > 0 && --s->n_left == 0) {
        s->mover->killed = s->pause_us == 0;
        s->mover->thaw_us = s->mover->sim->now_us + s->pause_us;
    }
    return SIM_DELIVER;
}

/* Begins to move a/ to b/x/, and returns when the mover has stopped. False: it has finished. */
static bool stop_mover(struct sim *sim, struct stopper *s, struct outcome *o)
{
    static struct move_args args;

    args = (struct move_args){.from = span_str("a/"), .to = span_str("b/x/"), .leaves = s->leaves};
    args.successor = s->leaves != NULL ? SUCCESSOR_MARKER : SUCCESSOR_NONE;
    s->tap.route = count_down;
    s->mover = sim_client_start(sim, s->pause_us > 0 ? 60000 : 500);
    sim->tap = &s->tap;
    assert_non_null(client_move(s->mover->client, &args, on_ended, o));
    while (s->n_left > 0 && !o->done)
        sim_step(sim);
    sim_run(sim, 10000); /* what it has sent arrives */
    return s->n_left == 0;
}

static void sweep_kills(const char *met_at)
{
    unsigned n_old = 0, n_new = 0;
    bool stopped = true;

    for (unsigned n = 1; stopped; n++) {
        struct sim_client *cl = plant_tree(1, true);
        struct stopper s = {.n_left = n};
        struct outcome o = {0};
        const char *keys;

        stopped = stop_mover(cl->sim, &s, &o);
        sim_run(cl->sim, 6000000);
        assert_int_equal(await_move(cl, met_at, AWAIT_OR_COMPLETE), 0);
        keys = keys_of(cl);
        n_old += strcmp(keys, FIRST_KEYS) == 0;
        n_new += strcmp(keys, MOVED_KEYS) == 0;
        if (n_old + n_new != n)
            fail_msg("killed at request %u: %s", n, keys);
        assert_null(check_tree(cl));
        sim_free(cl->sim);
    }
    assert_true(n_old > 0 && n_new > 20);
}

static void after_a_kill_at_any_step_either_name_leads_to_the_old_tree_or_the_new(void **state)
{
    (void)state;
    sweep_kills("a/");
    sweep_kills("b/x/");
}

/* A mount follows a directory by its forward, and recognizes it at the new name by its number. */
static void after_a_kill_at_any_step_a_reader_never_gets_a_target_without_a_number(void **state)
{
    unsigned n_refused = 0, n_arrived = 0;
    bool stopped = true;

    (void)state;
    for (unsigned n = 1; stopped; n++) {
        struct sim_client *cl = plant_tree(1, false);
        struct stopper s = {.n_left = n};
        struct outcome o = {0};
        struct tree t;

        stopped = stop_mover(cl->sim, &s, &o);
        sim_run(cl->sim, 6000000);
        if (await_move(cl, "b/x/", AWAIT_READ_ONLY) < 0) { /* these nodes complete no moves */
            n_refused++;
        } else if (strcmp(keys_of(cl), MOVED_KEYS) == 0) {
            list_tree(cl, &t);
            assert_int_equal(number_of_parent(&t, "b/x/f"), 1);
            n_arrived++;
        }
        sim_free(cl->sim);
    }
    assert_true(n_refused > 20 && n_arrived > 0);
}

static void after_a_kill_at_any_step_an_exchange_has_lost_neither_directory(void **state)
{
    const struct record empty = {.version = {.counter = 1}, .rdev = 50};
    unsigned n_swapped = 0;
    bool stopped = true;

    (void)state;
    for (unsigned n = 1; stopped; n++) {
        struct sim_client *cl = plant_tree(1, true);
        struct stopper s = {.n_left = n, .leaves = &empty};
        struct outcome o = {0};
        struct tree t;
        bool swapped;

        put(cl, "b/x/", empty.rdev);
        stopped = stop_mover(cl->sim, &s, &o);
        sim_run(cl->sim, 6000000);
        assert_int_equal(await_move(cl, "a/", AWAIT_OR_COMPLETE), 0);
        assert_int_equal(await_move(cl, "b/x/", AWAIT_OR_COMPLETE), 0);
        list_tree(cl, &t);
        swapped = t.numbers[0] == empty.rdev;
        n_swapped += swapped;
        assert_string_equal(keys_of(cl),
                            swapped ? "a/ " MOVED_KEYS
                                    : "a/ a/f a/s/ a/s/f a/s/t/ a/s/t/f b/ b/f b/x/ c/ c/f");
        assert_int_equal(t.numbers[swapped ? 3 : 8], swapped ? 1 : empty.rdev); /* of b/x/ */
        sim_free(cl->sim);
    }
    assert_true(n_swapped > 20);
}

/* Another client takes the move over, and then makes a new directory of the old name. */
static void sweep_pauses(bool deletes_moved_file, const char *keys_if_taken_over)
{
    unsigned n_taken_over = 0;
    bool stopped = true;

    for (unsigned n = 1; stopped; n++) {
        struct sim_client *cl = plant_tree(1, false);
        struct stopper s = {.n_left = n, .pause_us = 5000000};
        struct outcome o = {0};
        bool moved;

        stopped = stop_mover(cl->sim, &s, &o);
        assert_int_equal(await_move(cl, "a/", AWAIT_OR_COMPLETE), 0);
        moved = strcmp(keys_of(cl), MOVED_KEYS) == 0;
        if (moved) {
            n_taken_over++;
            put(cl, "a/", 50);
            put(cl, "a/f", 51);
            if (deletes_moved_file)
                put(cl, "b/x/f", 0);
        }
        while (!o.done)
            sim_step(cl->sim);
        assert_int_equal(o.err, 0);
        assert_string_equal(keys_of(cl), moved ? keys_if_taken_over : MOVED_KEYS);
        sim_free(cl->sim);
    }
    assert_true(n_taken_over > 20);
}

static void a_mover_that_wakes_up_late_succeeds_and_disturbs_nothing(void **state)
{
    (void)state;
    sweep_pauses(false, "a/ a/f " MOVED_KEYS);
    /* With its target free, only the version keeps the new a/f from being renamed. */
    sweep_pauses(true, "a/ a/f b/ b/f b/x/ b/x/s/ b/x/s/f b/x/s/t/ b/x/s/t/f c/ c/f");
}

/* True if the mover was paused at one request, and killed so many later. */
static bool pause_then_kill(const struct record *leaves, unsigned n_first, unsigned n_more)
{
    struct sim_client *cl = plant_tree(1, true);
    struct stopper s = {.n_left = n_first, .pause_us = 5000000, .leaves = leaves};
    struct outcome o = {0};
    struct tree t;

    put(cl, "b/x/", 50);
    assert_true(stop_mover(cl->sim, &s, &o));
    assert_int_equal(await_move(cl, "a/", AWAIT_OR_COMPLETE), 0);
    s.n_left = n_more;
    s.pause_us = 0;
    while (s.n_left > 0 && !o.done)
        sim_step(cl->sim);
    sim_run(cl->sim, 6000000);
    assert_int_equal(await_move(cl, "a/", AWAIT_OR_COMPLETE), 0);
    assert_int_equal(await_move(cl, "b/x/", AWAIT_OR_COMPLETE), 0);
    list_tree(cl, &t);
    if (strcmp(keys_of(cl), leaves != NULL ? "a/ " MOVED_KEYS : MOVED_KEYS) != 0) {
        assert_string_equal(keys_of(cl), "a/ a/f a/s/ a/s/f a/s/t/ a/s/t/f b/ b/f b/x/ c/ c/f");
        assert_int_equal(t.numbers[8], 50); /* of b/x/ */
    }
    while (!o.done)
        sim_step(cl->sim);
    sim_free(cl->sim);
    return s.n_left == 0;
}

/* The mover may reserve the target after another client has withdrawn its claim. */
static void a_late_mover_that_is_killed_leaves_its_empty_target(void **state)
{
    const struct record empty = {.version = {.counter = 1}, .rdev = 50};
    unsigned n_killed = 0;

    (void)state;
    for (unsigned n_first = 1; n_first <= 24; n_first++) {
        for (unsigned n_more = 1; n_more <= 30; n_more += 2) {
            n_killed += pause_then_kill(NULL, n_first, n_more);
            n_killed += pause_then_kill(&empty, n_first, n_more);
        }
    }
    assert_true(n_killed > 300);
}

/* Another client withdraws the claim, after which the mover may still reserve the empty target. */
static void an_exchange_that_wakes_up_late_succeeds(void **state)
{
    const struct record empty = {.version = {.counter = 1}, .rdev = 50};
    bool stopped = true;

    (void)state;
    for (unsigned n = 1; stopped; n++) {
        struct sim_client *cl = plant_tree(1, false);
        struct stopper s = {.n_left = n, .pause_us = 5000000, .leaves = &empty};
        struct outcome o = {0};
        struct tree t;

        put(cl, "b/x/", empty.rdev);
        stopped = stop_mover(cl->sim, &s, &o);
        assert_int_equal(await_move(cl, "a/", AWAIT_OR_COMPLETE), 0);
        while (!o.done)
            sim_step(cl->sim);
        assert_int_equal(o.err, 0);
        assert_string_equal(keys_of(cl), "a/ " MOVED_KEYS);
        list_tree(cl, &t);
        assert_int_equal(t.numbers[0], empty.rdev);
        sim_free(cl->sim);
    }
}

/* --- a move that nothing disturbs ------------------------------------------------------------- */

/* Counts the writes of keys below a/ and b/x/. One write has one key and one ballot. */
struct write_count {
    struct sim_tap tap;
    unsigned n;
    struct {
        char key[PATH_LEN];
        struct ballot version;
    } writes[KEYS_MAX];
};

static bool is_below(struct span key, const char *dir)
{
    return key.len > strlen(dir) && span_has_prefix(key, span_str(dir));
}

static enum sim_fate count_write(struct sim_tap *tap, const struct sim_client *from, unsigned node,
                                 const struct message *m, bool is_answer)
{
    struct write_count *w = container_of(tap, struct write_count, tap);

    (void)from, (void)node;
    if (is_answer || m->kind != MSG_ACCEPT || !(is_below(m->key, "a/") || is_below(m->key, "b/x/")))
        return SIM_DELIVER;
    for (unsigned i = 0; i < w->n; i++) {
        if (span_eq(m->key, span_str(w->writes[i].key)) &&
            ballot_cmp(m->record.version, w->writes[i].version) == 0)
            return SIM_DELIVER;
    }
    assert_true(w->n < KEYS_MAX);
    (void)snprintf(w->writes[w->n].key, PATH_LEN, "%.*s", (int)m->key.len, m->key.data);
    w->writes[w->n++].version = m->record.version;
    return SIM_DELIVER;
}

static void a_move_renames_every_key_at_three_writes_each(void **state)
{
    const unsigned n_below = 5; /* a/f a/s/ a/s/f a/s/t/ a/s/t/f */
    struct sim_client *cl = plant_tree(1, false);
    struct write_count count = {.tap.route = count_write};

    (void)state;
    sim_run(cl->sim, 1000000);
    cl->sim->tap = &count.tap;
    assert_int_equal(move(cl, "a/", "b/x/", false), 0);
    sim_run(cl->sim, 2000000); /* writes in the background count too */
    assert_string_equal(keys_of(cl), MOVED_KEYS);
    assert_int_equal(count.n, 3 * n_below);
    sim_free(cl->sim);
}

/* From its first rename on, the mover is so distant that the rest outlasts an unrenewed claim. */
static void a_slow_mover_renews_its_claim(void **state)
{
    struct sim_client *cl = plant_tree(1, false);
    struct sim_client *mover = sim_client_start(cl->sim, 60000);
    struct move_args args = {.from = span_str("a/"), .to = span_str("b/x/")};
    struct write_count count = {.tap.route = count_write};
    struct outcome o = {0};

    (void)state;
    sim_run(cl->sim, 1000000);
    cl->sim->tap = &count.tap;
    assert_non_null(client_move(mover->client, &args, on_ended, &o));
    while (count.n == 0)
        sim_step(cl->sim);
    mover->distance_us = MOVE_ABANDONED_US / 10;
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(await_move(cl, "a/", AWAIT_IF_ABANDONED), -EBUSY);
    while (!o.done)
        sim_step(cl->sim);
    assert_int_equal(o.err, 0);
    assert_string_equal(keys_of(cl), MOVED_KEYS);
    sim_run(cl->sim, 2000000);
    sim_free(cl->sim);
}

static void on_source_read(void *arg, struct read_result *res)
{
    struct span to;

    assert_false(record_is_live(&res->rec.rec));
    assert_true(record_forward(&res->rec.rec, 1, &to));
    assert_true(span_eq(to, span_str("b/x/")));
    on_ended(arg, res->err, NULL);
}

static void on_target_read(void *arg, struct read_result *res)
{
    assert_true(record_is_live(&res->rec.rec));
    assert_false(xattr_find(res->rec.rec.attrs, ORIGIN_ATTR, NULL));
    on_ended(arg, res->err, NULL);
}

static void a_move_ends_with_a_forward_and_without_an_origin(void **state)
{
    struct sim_client *cl = plant_tree(1, false);
    struct read_args source = {.key = span_str("a/")}, target = {.key = span_str("b/x/")};
    struct outcome o = {0};

    (void)state;
    assert_int_equal(move(cl, "a/", "b/x/", false), 0);
    assert_int_equal(wait_for(cl, client_read(cl->client, &source, on_source_read, &o), &o), 0);
    o.done = false;
    assert_int_equal(wait_for(cl, client_read(cl->client, &target, on_target_read, &o), &o), 0);
    sim_run(cl->sim, 2000000);
    sim_free(cl->sim);
}

typedef bool record_test(const struct record *rec);

static bool has_origin_c(const struct record *rec)
{
    return span_eq(marker_origin(rec).from, span_str("c/"));
}

static bool has_committed_claim(const struct record *rec)
{
    return marker_claim(span_str("c/"), rec).committed;
}

static bool has_intent(const struct record *rec)
{
    return notes_count(rec->notes, NOTE_INTENT) > 0;
}

static unsigned count_disks(struct sim *sim, const char *key, record_test *matches)
{
    unsigned n = 0;

    for (unsigned i = 0; i < sim->opts.n_nodes; i++) {
        struct record_copy copy = {0};

        assert_true(sim_disk_get(sim->nodes[i].disk, span_str(key), &copy, NULL));
        n += matches(&copy.rec);
        record_copy_fini(&copy);
    }
    return n;
}

static void a_move_reserves_then_commits_and_only_then_renames(void **state)
{
    struct sim_client *cl = plant_tree(1, false);
    struct move_args args = {.from = span_str("c/"), .to = span_str("b/x/")};
    struct sim *sim = cl->sim;
    struct outcome o = {0};
    struct op *op = client_move(cl->client, &args, on_ended, &o);

    (void)state;
    while (!o.done && count_disks(sim, "c/", has_committed_claim) == 0 &&
           count_disks(sim, "c/f", has_intent) == 0)
        sim_step(sim);
    assert_true(count_disks(sim, "b/x/", has_origin_c) >= ring_majority(sim->ring));
    while (!o.done && count_disks(sim, "c/f", has_intent) == 0)
        sim_step(sim);
    assert_true(count_disks(sim, "c/", has_committed_claim) >= ring_majority(sim->ring));
    assert_int_equal(wait_for(cl, op, &o), 0);
    sim_run(sim, 2000000);
    sim_free(sim);
}

/* --- refusals --------------------------------------------------------------------------------- */

static void a_move_that_is_refused_leaves_nothing_behind(void **state)
{
    struct sim_client *cl = plant_tree(1, false);
    char far[KEY_LEN_MAX] = {0};

    (void)state;
    memset(far, 'x', sizeof(far) - 2);
    far[sizeof(far) - 2] = '/';
    assert_int_equal(move(cl, "a/", "b/", false), -ENOTEMPTY);
    assert_int_equal(move(cl, "none/", "x/", false), -ENOENT);
    assert_int_equal(move(cl, "a/", far, false), -ENAMETOOLONG);
    put(cl, "b/x/", 50);
    assert_int_equal(move(cl, "a/", "b/x/", true), -EEXIST);
    assert_int_equal(await_move(cl, "a/", AWAIT_IF_ABANDONED), 0);
    assert_true(cl->sim->now_us < MOVE_ABANDONED_US); /* no claim was left to wait for */
    assert_int_equal(move(cl, "a/", "b/x/", false), 0);
    assert_string_equal(keys_of(cl), MOVED_KEYS);
    assert_null(check_tree(cl));
    sim_free(cl->sim);
}

static int attrs_edit(void *ctx, const struct record *cur, struct value cur_value,
                      struct draft *next)
{
    (void)cur_value;
    next->rec.rdev = cur->rdev;
    next->rec.attrs = buf_span(ctx);
    return 0;
}

/* A token that may write only this marker could store these attributes. */
static void assert_moves_nothing(const char *marker, struct buf *attrs)
{
    struct sim_client *cl = plant_tree(1, false);
    struct write_args args = {.key = span_str(marker), .edit = attrs_edit, .ctx = attrs};
    struct outcome o = {0};

    assert_int_equal(wait_for(cl, client_write(cl->client, &args, on_written, &o), &o), 0);
    assert_int_equal(await_move(cl, marker, AWAIT_OR_COMPLETE), 0);
    assert_string_equal(keys_of(cl), FIRST_KEYS);
    sim_free(cl->sim);
    buf_fini(attrs);
}

static void a_claim_or_an_origin_alone_moves_nothing(void **state)
{
    struct move_claim claim = {.id = 7, .committed = true, .to = span_str("x/")};
    struct move_origin origin = {.number = 1, .from = span_str("a/")};
    struct buf attrs = {0};

    (void)state;
    assert_int_equal(marker_set_claim((struct span){0}, claim, &attrs), 0);
    assert_moves_nothing("a/", &attrs);
    assert_int_equal(marker_set_origin((struct span){0}, origin, &attrs), 0);
    assert_moves_nothing("x/", &attrs);
}

#define N_DEPARTURES 20U

static void on_forwards_read(void *arg, struct read_result *res)
{
    struct span to;

    for (unsigned i = 1; i <= N_DEPARTURES; i++)
        assert_int_equal(record_forward(&res->rec.rec, FILE_BASE * 2 + i, &to),
                         i > N_DEPARTURES - 15);
    on_ended(arg, res->err, NULL);
}

/* One file or directory after another is created at the key, and renamed. */
static void assert_keeps_15_forwards(const char *key)
{
    struct sim_client *cl = plant_tree(1, false);
    struct read_args read = {.key = span_str(key)};
    struct outcome o = {0};
    char to[PATH_LEN];

    for (unsigned i = 1; i <= N_DEPARTURES; i++) {
        struct rename_args args = {.from = read.key, .edit = any_target};
        struct outcome renamed = {0};

        (void)snprintf(to, sizeof(to), "%u%s", i, key);
        args.to = span_str(to);
        put(cl, key, FILE_BASE * 2 + i);
        if (key_is_marker(read.key))
            assert_int_equal(move(cl, key, to, false), 0);
        else
            assert_int_equal(
                wait_for(cl, client_rename(cl->client, &args, on_written, &renamed), &renamed), 0);
        sim_run(cl->sim, 1000000);
    }
    assert_int_equal(wait_for(cl, client_read(cl->client, &read, on_forwards_read, &o), &o), 0);
    sim_run(cl->sim, 2000000);
    sim_free(cl->sim);
}

static void a_key_keeps_its_last_15_forwards(void **state)
{
    (void)state;
    assert_keeps_15_forwards("file");
    assert_keeps_15_forwards("directory/");
}

/* Returns a tree whose mover has died with its target reserved, where a key has then appeared. */
static struct sim_client *plant_conflict(const char *taken)
{
    static unsigned n_requests = 1; /* the same for each call, so it is searched once */
    static struct outcome o;
    static struct stopper s;
    struct sim_client *cl;

    for (;; n_requests++) {
        cl = plant_tree(1, false);
        s = (struct stopper){.n_left = n_requests};
        o = (struct outcome){0};
        assert_true(stop_mover(cl->sim, &s, &o));
        if (strstr(keys_of(cl), "b/x/") != NULL)
            break;
        sim_run(cl->sim, 2000000);
        sim_free(cl->sim);
    }
    put(cl, taken, 60); /* as an HTTP client would, whose check came before the claim */
    return cl;
}

/* Each of the first files is in a directory of the owner that it had. */
static void assert_rights_are_kept(struct sim_client *cl)
{
    unsigned n_files = 0;
    struct tree t;

    list_tree(cl, &t);
    for (unsigned i = 0; i < t.n; i++) {
        if (t.numbers[i] <= FILE_BASE || key_is_marker(span_str(t.keys[i])))
            continue;
        assert_int_equal(strlen(t.keys[i - 1]) + 1, strlen(t.keys[i]));
        assert_int_equal(t.owners[i - 1], t.numbers[i] - FILE_BASE);
        n_files++;
    }
    assert_int_equal(n_files, N_DIRS);
}

static void assert_withdraws_and_repeats(struct sim_client *cl, const char *taken, const char *keys)
{
    assert_int_equal(await_move(cl, "a/", AWAIT_OR_COMPLETE), 0);
    assert_string_equal(keys_of(cl), keys);
    assert_rights_are_kept(cl);
    assert_int_equal(move(cl, "c/", "b/x/", false), -ENOTEMPTY);
    assert_int_equal(move(cl, "a/", "b/x/", false), -ENOTEMPTY);
    assert_string_equal(keys_of(cl), keys);
    assert_rights_are_kept(cl);
    put(cl, taken, 0);
    assert_int_equal(move(cl, "a/", "b/x/", false), 0);
    assert_string_equal(keys_of(cl), MOVED_KEYS);
    assert_null(check_tree(cl));
    sim_run(cl->sim, 2000000);
    sim_free(cl->sim);
}

#define DEEP_KEY "b/x/s/t/f"
#define DEEP_KEY_STAYS "a/ a/s/ a/s/t/ a/s/t/f " MOVED_KEYS

static void a_key_whose_new_name_is_taken_stays_until_the_move_is_repeated(void **state)
{
    (void)state;
    assert_withdraws_and_repeats(plant_conflict("b/x/f"), "b/x/f", "a/ a/f " MOVED_KEYS);
    assert_withdraws_and_repeats(plant_conflict(DEEP_KEY), DEEP_KEY, DEEP_KEY_STAYS);
}

static void a_directory_whose_new_name_is_taken_keeps_its_keys(void **state)
{
    (void)state;
    assert_withdraws_and_repeats(plant_conflict("b/x/s/"), "b/x/s/",
                                 "a/ a/s/ a/s/f a/s/t/ a/s/t/f b/ b/f b/x/ b/x/f b/x/s/ c/ c/f");
}

/* A second client takes the move over when the first has stopped. */
static void sweep_withdrawals(uint64_t pause_us)
{
    bool stopped = true;

    for (unsigned n = 1; stopped; n++) {
        struct sim_client *cl = plant_conflict(DEEP_KEY);
        struct stopper s = {.tap.route = count_down, .n_left = n, .pause_us = pause_us};
        struct outcome surveyed = {0}, first = {0}, second = {0};
        struct move_survey survey = {0};
        struct op *op = survey_move(cl->client, span_str("a/"), &survey, on_ended, &surveyed);

        assert_int_equal(wait_for(cl, op, &surveyed), 0);
        s.mover = sim_client_start(cl->sim, pause_us > 0 ? 60000 : 500);
        cl->sim->tap = &s.tap;
        assert_non_null(complete_move(s.mover->client, &survey, on_ended, &first));
        while (s.n_left > 0 && !first.done)
            sim_step(cl->sim);
        stopped = s.n_left == 0;
        (void)wait_for(cl, complete_move(cl->client, &survey, on_ended, &second), &second);
        while (!first.done)
            sim_step(cl->sim);
        assert_string_equal(keys_of(cl), DEEP_KEY_STAYS);
        assert_rights_are_kept(cl);
        move_survey_fini(&survey);
        sim_run(cl->sim, 2000000);
        sim_free(cl->sim);
    }
}

static void keys_that_stay_keep_their_rights_wherever_the_mover_dies_or_stalls(void **state)
{
    (void)state;
    sweep_withdrawals(0);
    sweep_withdrawals(30000);
    sweep_withdrawals(10000000);
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_move_renames_every_key_at_three_writes_each),
        cmocka_unit_test(a_slow_mover_renews_its_claim),
        cmocka_unit_test(a_move_ends_with_a_forward_and_without_an_origin),
        cmocka_unit_test(a_move_reserves_then_commits_and_only_then_renames),
        cmocka_unit_test(a_move_that_is_refused_leaves_nothing_behind),
        cmocka_unit_test(a_claim_or_an_origin_alone_moves_nothing),
        cmocka_unit_test(a_key_keeps_its_last_15_forwards),
        cmocka_unit_test(a_key_whose_new_name_is_taken_stays_until_the_move_is_repeated),
        cmocka_unit_test(a_directory_whose_new_name_is_taken_keeps_its_keys),
        cmocka_unit_test(keys_that_stay_keep_their_rights_wherever_the_mover_dies_or_stalls),
        cmocka_unit_test(after_a_kill_at_any_step_either_name_leads_to_the_old_tree_or_the_new),
        cmocka_unit_test(after_a_kill_at_any_step_a_reader_never_gets_a_target_without_a_number),
        cmocka_unit_test(after_a_kill_at_any_step_an_exchange_has_lost_neither_directory),
        cmocka_unit_test(a_mover_that_wakes_up_late_succeeds_and_disturbs_nothing),
        cmocka_unit_test(an_exchange_that_wakes_up_late_succeeds),
        cmocka_unit_test(a_late_mover_that_is_killed_leaves_its_empty_target),
        cmocka_unit_test(crossing_and_nested_moves_leave_a_tree),
        cmocka_unit_test(the_tree_is_whole_after_faults),
        cmocka_unit_test(the_tree_is_whole_after_changes_of_the_ring),
        cmocka_unit_test(the_checker_catches_planted_faults),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests_name("move", tests, NULL, NULL);
}
