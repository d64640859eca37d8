/*
 * sim_rename.c - clients create, rename, append to and delete files under a few names, amid faults.
 * Each file must end with exactly one name, or none if it was removed, and with all its appends.
 */
#include <errno.h>
#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "common/client/rename/intent.h"
#include "tests/lib/sim/schedule.h"
#include "tests/lib/sim/trouble.h"

#define N_NAMES 4u
#define N_ACTORS 4u
#define N_OPS 20u /* of each actor */
#define FILES_MAX (N_ACTORS * N_OPS + 1)
#define LARGE (INLINE_VALUE_MAX + 1)
#define MEDIUM 2000U /* with the file's number: enough to be spliced */
#define TOMBSTONE_AGE_US 20000000ull

static const char *const names[N_NAMES] = {"a", "b", "c/x", "d/x"};

/* --- planted faults --------------------------------------------------------------------------- */

static enum {
    HONEST,
    ABORT_NOTE_IGNORED,
    RECEIPT_DROPPED_EARLY,
    READS_CLEAR_NOTHING, /* no fault: the scrub has not come to the source yet */
    RECEIPT_UNCONFIRMED, /* in addition */
} planted;
static unsigned n_spliced, n_not_spliced;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
typeof(record_outcome) __real_record_outcome, __wrap_record_outcome;
typeof(outcomes_get) __real_outcomes_get, __wrap_outcomes_get;
typeof(receipts_confirm) __real_receipts_confirm, __wrap_receipts_confirm;
typeof(intent_clear_soon) __real_intent_clear_soon, __wrap_intent_clear_soon;
bool __real_splice_value(void *rq), __wrap_splice_value(void *rq);

bool __wrap_splice_value(void *rq)
{
    bool has_bytes = __real_splice_value(rq);

    n_spliced += has_bytes;
    n_not_spliced += !has_bytes;
    return has_bytes;
}

/* Only whoever stored an abort note sees it, so a late renamer publishes after the rollback. */
enum rename_outcome __wrap_record_outcome(const struct record *target, struct ballot id)
{
    static struct ballot aborted;
    enum rename_outcome outcome = __real_record_outcome(target, id);

    if (planted != ABORT_NOTE_IGNORED || outcome != RENAME_ABORTED)
        return outcome;
    if (ballot_cmp(aborted, id) == 0)
        return RENAME_PENDING;
    aborted = id;
    return outcome;
}

struct rename_facts __wrap_outcomes_get(struct outcomes *o, struct rename_ref ref)
{
    struct rename_facts facts = __real_outcomes_get(o, ref);

    facts.cleared |= planted == RECEIPT_DROPPED_EARLY && facts.outcome == RENAME_PENDING;
    return facts;
}

struct op *__wrap_receipts_confirm(struct op *parent, const struct record *target, op_done_fn *done,
                                   void *arg)
{
    static const struct record none;

    return __real_receipts_confirm(parent, planted == RECEIPT_UNCONFIRMED ? &none : target, done,
                                   arg);
}

void __wrap_intent_clear_soon(struct client *c, struct rename_ref ref, enum clear_urgency urgency)
{
    if (planted < READS_CLEAR_NOTHING || urgency != CLEARS_IF_IDLE)
        __real_intent_clear_soon(c, ref, urgency);
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* --- the workload ----------------------------------------------------------------------------- */

/* An APPEND goes to whatever has the name. An APPEND_TO_FILE follows one file, and is resumed. */
enum action { CREATE, APPEND, APPEND_TO_FILE, DELETE, READ, RENAME, RENAME_OVER };

/* What the results so far prove about a file. Its index is its inode number. */
struct fate {
    unsigned first_name;
    bool created, may_be_removed;
    bool missed;         /* a write that followed it found no such file */
    uint64_t removed_us; /* 0: not for certain */
    uint64_t size_min, size_max;
};

struct actor {
    struct run *run;
    struct sim_client *client;
    struct timer next;
    unsigned n_left;
    enum action action;
    uint64_t began_us;
    uint64_t file;           /* that the last try changed or removed; 0: none */
    bool touched[FILES_MAX]; /* by any try */
    struct write_args write;
    struct write_resume resume;
    struct rename_args rename;
    struct patch patch;
    struct extent extent;
};

struct run {
    struct sim *sim;
    struct pinned *byte;
    struct actor actors[N_ACTORS];
    struct fate files[FILES_MAX];
    unsigned n_files, n_busy, n_renamed, n_followed, n_resumed, n_failed;
    const char *violation;
};

static void require(struct run *run, bool holds, const char *otherwise)
{
    if (!holds && run->violation == NULL)
        run->violation = otherwise;
}

static int edit(void *ctx, const struct record *cur, struct value cur_value, struct draft *next)
{
    struct actor *a = ctx;
    uint64_t size = a->action == CREATE ? a->run->files[a->file].size_min : cur->size + 1;

    (void)cur_value;
    if (record_is_live(cur) == (a->action == CREATE))
        return a->action == CREATE ? -EEXIST : -ENOENT;
    if (a->action == APPEND_TO_FILE && cur->rdev != a->file)
        return -ENOENT;
    if (a->action != CREATE)
        a->file = cur->rdev;
    a->touched[a->file] = true;
    a->extent = (struct extent){size - 1, 1, a->run->byte, 0};
    a->patch = (struct patch){cur->size, size, &a->extent, 1};
    next->patch = &a->patch;
    next->rec.rdev = a->file;
    next->rec.flags = a->action == DELETE ? RECORD_TOMBSTONE : 0;
    return 0;
}

static int edit_target(void *ctx, const struct record *source, const struct record *target,
                       struct record *next)
{
    struct actor *a = ctx;

    (void)source, (void)next;
    if (record_is_live(target) && a->action == RENAME)
        return -EEXIST;
    a->file = target->rdev;
    a->touched[a->file] = true;
    return 0;
}

static void end_action(struct actor *a, int err)
{
    struct sim *s = a->run->sim;

    a->run->n_failed += err < 0 && err != -ENOENT && err != -EEXIST;
    if (--a->n_left > 0 && !a->client->killed)
        sim_timer_set(s, &a->next, s->now_us + rng_between(&s->rng, 0, 10000), a->client);
    else
        a->run->n_busy--;
}

static void on_written(void *arg, struct write_result *res)
{
    struct actor *a = arg;
    bool exact = res->err == 0 && (res->rec_is == WRITE_AS_DRAFTED || a->action == APPEND_TO_FILE);

    if (a->action == APPEND_TO_FILE && res->err < 0 && !res->certain && !a->client->killed) {
        a->run->n_resumed++;
        assert_non_null(client_write(a->client->client, &a->write, on_written, a));
        return;
    }
    write_resume_fini(&a->resume);
    for (unsigned i = 1; i < FILES_MAX && !res->certain; i++) {
        struct fate *f = &a->run->files[i];

        if (exact ? i != a->file : !a->touched[i])
            continue;
        if (a->action == CREATE) {
            f->created = res->err == 0;
        } else if (a->action == APPEND || a->action == APPEND_TO_FILE) {
            f->size_min += exact;
            f->size_max++;
        } else {
            require(a->run, !exact || f->removed_us == 0, "a file was removed twice");
            f->may_be_removed = true;
            f->removed_us = exact ? a->run->sim->now_us : f->removed_us;
        }
    }
    if (a->action == APPEND_TO_FILE) {
        a->run->files[a->file].missed |= res->err == -ENOENT;
        a->run->n_followed += res->err == 0 && res->moved_to.len > 0;
    }
    a->run->n_renamed += a->action >= RENAME && res->err == 0;
    end_action(a, res->err);
}

static void on_read(void *arg, struct read_result *res)
{
    struct actor *a = arg;
    uint64_t removed_us = res->err == 0 ? a->run->files[res->rec.rec.rdev].removed_us : 0;

    require(a->run, removed_us == 0 || removed_us >= a->began_us, "a removed file was read");
    end_action(a, res->err);
}

static void begin_action(struct actor *a, enum action action, unsigned name, unsigned to)
{
    struct run *run = a->run;
    struct client *c = a->client->client;
    struct write_args write = {
        .key = span_str(names[name]), .edit = edit, .ctx = a, .patches = true};

    a->action = action;
    a->began_us = run->sim->now_us;
    a->rename = (struct rename_args){
        .from = write.key, .to = span_str(names[to]), .edit = edit_target, .ctx = a};
    if (action == APPEND_TO_FILE) {
        a->file = write.file = 1 + rng_next(&run->sim->rng) % (run->n_files + 1);
        write.resume = &a->resume;
        write.appends = true;
        if (run->files[a->file].created)
            write.key = span_str(names[run->files[a->file].first_name]);
        else
            a->action = action = READ;
    }
    a->write = write;
    memset(a->touched, 0, sizeof(a->touched));
    if (action == CREATE) {
        uint64_t small = run->n_files % 2 == 1 ? MEDIUM + run->n_files : 1;
        uint64_t size = rng_chance(&run->sim->rng, 200) ? LARGE : small;

        a->file = ++run->n_files;
        run->files[a->file] = (struct fate){.first_name = name, .size_min = size, .size_max = size};
    }
    if (action == READ)
        assert_non_null(client_read(c, &(struct read_args){.key = write.key}, on_read, a));
    else if (action >= RENAME)
        assert_non_null(client_rename(c, &a->rename, on_written, a));
    else
        assert_non_null(client_write(c, &write, on_written, a));
}

static void act(struct timer *timer)
{
    static const enum action mix[] = {
        CREATE, CREATE, APPEND, APPEND, APPEND_TO_FILE, APPEND_TO_FILE, DELETE,
        READ,   READ,   RENAME, RENAME, RENAME,         RENAME_OVER,    RENAME_OVER};
    struct actor *a = container_of(timer, struct actor, next);
    struct rng *rng = &a->run->sim->rng;
    unsigned name = rng_next(rng) % N_NAMES;
    unsigned to = (name + 1 + rng_next(rng) % (N_NAMES - 1)) % N_NAMES;

    begin_action(a, mix[rng_next(rng) % (sizeof(mix) / sizeof(mix[0]))], name, to);
}

static void await_actors(struct run *run)
{
    while (run->n_busy > 0)
        sim_step(run->sim);
}

/* --- the checker ------------------------------------------------------------------------------ */

struct look {
    bool done;
    uint64_t file, size; /* of a listing, size is the number of entries */
};

static void on_looked(void *arg, struct read_result *res)
{
    assert_int_equal(res->err, 0);
    *(struct look *)arg = (struct look){true, res->rec.rec.rdev, res->value.len};
}

static void on_listed(void *arg, struct list_result *res)
{
    assert_int_equal(res->err, 0);
    *(struct look *)arg = (struct look){.done = true, .size = res->n};
}

static struct look look_at(struct sim_client *cl, unsigned name, uint64_t file)
{
    struct read_args args = {
        .key = span_str(names[name]), .want_value = true, .length = READ_ALL, .file = file};
    struct look look = {0};

    assert_non_null(client_read(cl->client, &args, on_looked, &look));
    while (!look.done)
        sim_step(cl->sim);
    return look;
}

static void check_names(struct run *run)
{
    struct sim_client *cl = sim_client_start(run->sim, 20000);
    struct list_args all = {.delimiter = true, .limit = N_NAMES};
    unsigned n_names[FILES_MAX] = {0};
    struct look listing = {0};

    assert_non_null(client_list(cl->client, &all, on_listed, &listing));
    while (!listing.done)
        sim_step(run->sim);
    for (unsigned name = 0; name < N_NAMES; name++) {
        struct look got = look_at(cl, name, 0);
        const struct fate *f = &run->files[got.file];

        n_names[got.file]++;
        require(run, f->size_min <= got.size && got.size <= f->size_max,
                "an append was lost or doubled");
    }
    require(run, listing.size == N_NAMES - n_names[0], "the listing differs from the reads");
    for (unsigned i = 1; i <= run->n_files; i++) {
        const struct fate *f = &run->files[i];

        require(run, n_names[i] <= 1, "a file has two names");
        require(run, n_names[i] == 0 || f->removed_us == 0, "a removed file is back");
        require(run, n_names[i] == 0 || !f->missed, "a write did not find its file");
        require(run, n_names[i] > 0 || !f->created || f->may_be_removed, "a file has no name");
        require(run, n_names[i] == 0 || look_at(cl, f->first_name, i).file == i,
                "the forwards do not lead to a file");
    }
}

/* --- runs ------------------------------------------------------------------------------------- */

static void run_init(struct run *run, uint64_t seed, uint32_t timeout_ms)
{
    struct sim_opts opts = {.seed = seed,
                            .n_nodes = seed % 2 ? 3 : 5,
                            .replication_factor = 3,
                            .net = {.delay_us = 1000},
                            .clocks_apart_us = 1000000,
                            .repair = true,
                            .scrub_us = 2000000,
                            .tombstone_age_us = TOMBSTONE_AGE_US,
                            .repair_timeout_ms = 1000};
    struct value byte;

    *run = (struct run){0};
    opts.may_batch = true;
    assert_int_equal(sim_new(&opts, &run->sim), 0);
    assert_int_equal(value_copy(span_str("x"), &byte), 0);
    run->byte = pinned_of_value(byte);
    value_fini(&byte);
    for (unsigned i = 0; i < N_NAMES; i++)
        sim_use_key(run->sim, span_str(names[i]));
    for (unsigned i = 0; i < N_ACTORS; i++) {
        run->actors[i] = (struct actor){.run = run, .next.fire = act};
        run->actors[i].client =
            i + 1 < N_ACTORS ? sim_client_start(run->sim, timeout_ms) : run->actors[0].client;
    }
}

/* Lets repair decide the writes that only a minority has, checks the names, and frees the run. */
static void run_end(struct run *run)
{
    struct err why;

    for (unsigned i = 0; i == 0 || !sim_converged(run->sim, &why); i++) {
        assert_true(i < 100);
        sim_run(run->sim, 2000000);
    }
    check_names(run);
    pinned_unref(run->byte);
    sim_free(run->sim);
}

static void run_random(struct run *run, uint64_t seed, enum trouble trouble)
{
    struct troubles troubles;
    bool faults = trouble != NO_TROUBLE;

    run_init(run, seed, faults ? 400 : 5000);
    troubles_start(&troubles, run->sim, trouble, trouble == FAULTS ? 30000 : 150000, 20, 50);
    for (; run->n_busy < N_ACTORS; run->n_busy++) {
        run->actors[run->n_busy].n_left = N_OPS;
        if (planted == HONEST && run->n_busy != 1) /* that one takes the nodes for older ones */
            sim_client_greet(run->actors[run->n_busy].client);
        act(&run->actors[run->n_busy].next);
    }
    await_actors(run);
    troubles_end(&troubles, seed);
    require(run, faults || run->n_failed == 0, "an operation failed without a fault");
    run_end(run);
}

static void run_batch(unsigned usual, enum trouble trouble)
{
    unsigned n_renamed = 0, n_followed = 0, n_resumed = 0;
    struct run run;

    planted = HONEST;
    n_spliced = n_not_spliced = 0;
    for (unsigned i = 0; i < schedule_count(usual); i++) {
        uint64_t seed = schedule_first_seed(1) + i;

        run_random(&run, seed, trouble);
        if (run.violation != NULL)
            fail_msg("KVFS_SIM_SEED=%" PRIu64 ": %s", seed, run.violation);
        n_renamed += run.n_renamed;
        n_followed += run.n_followed;
        n_resumed += run.n_resumed;
    }
    assert_true(n_renamed > 0 && n_followed > 0);
    assert_true(n_resumed > 0 || trouble != FAULTS);
    assert_true(schedule_count(usual) == 1 || (n_spliced > 0 && n_not_spliced > 0));
}

static void perform(struct actor *a, enum action action, unsigned name, unsigned to)
{
    a->n_left = a->run->n_busy = 1;
    begin_action(a, action, name, to);
    await_actors(a->run);
}

/* Leaves a committed intent on name 0, whose receipt is on name 1. */
static void rename_and_die(struct run *run)
{
    run_init(run, 1, 5000);
    perform(&run->actors[0], CREATE, 0, 0);
    perform(&run->actors[0], RENAME, 0, 1);
    run->actors[0].client->killed = true;
}

/* --- tests ------------------------------------------------------------------------------------ */

static void crossing_renames_and_chains_all_complete(void **state)
{
    (void)state;
    run_batch(500, NO_TROUBLE);
}

static void each_file_has_exactly_one_name_after_faults(void **state)
{
    (void)state;
    run_batch(1500, FAULTS);
}

static void each_file_has_exactly_one_name_after_changes(void **state)
{
    (void)state;
    run_batch(300, FAULTS_AND_CHANGES);
}

/* Freezes a renamer at each moment in turn, for long enough that an appender rolls it back. */
static const char *freeze_renamer(void)
{
    struct run run = {0};

    for (uint64_t at_us = 0; at_us < 10000 && run.violation == NULL; at_us += 100) {
        run_init(&run, 1, 5000);
        perform(&run.actors[0], CREATE, 0, 0);
        run.actors[0].n_left = run.actors[1].n_left = 1;
        run.n_busy = 2;
        begin_action(&run.actors[0], RENAME, 0, 1);
        sim_run(run.sim, at_us);
        run.actors[0].client->thaw_us = run.sim->now_us + 2000000;
        begin_action(&run.actors[1], APPEND, 0, 0);
        await_actors(&run);
        run_end(&run);
    }
    return run.violation;
}

static void a_late_renamer_meets_the_abort_note(void **state)
{
    (void)state;
    planted = HONEST;
    assert_null(freeze_renamer());
    planted = ABORT_NOTE_IGNORED;
    assert_non_null(freeze_renamer());
}

static const char *drop_tombstone_of_target(void)
{
    struct run run;

    rename_and_die(&run);
    perform(&run.actors[1], DELETE, 1, 0);
    sim_run(run.sim, 3 * TOMBSTONE_AGE_US);
    assert_true(ballot_is_none(sim_disk_version(run.sim->nodes[0].disk, span_str(names[1]))));
    run_end(&run);
    return run.violation;
}

/* Renames other files to name 1, until that has dropped its first receipt. */
static void push_out_receipt(struct run *run)
{
    for (unsigned i = 0; i < 2 * RECEIPTS_MAX; i++) {
        run->actors[1].client = sim_client_start(run->sim, 5000); /* knows of no earlier rename */
        perform(&run->actors[1], CREATE, 2, 0);
        perform(&run->actors[1], RENAME_OVER, 2, 1);
    }
    require(run, run->n_failed == 0, "a rename failed");
}

static const char *overflow_receipts_of_target(void)
{
    struct run run;

    rename_and_die(&run);
    push_out_receipt(&run);
    run_end(&run);
    return run.violation;
}

static void an_intent_does_not_outlive_its_receipt(void **state)
{
    (void)state;
    planted = READS_CLEAR_NOTHING;
    assert_null(drop_tombstone_of_target());
    assert_null(overflow_receipts_of_target());
    planted = RECEIPT_DROPPED_EARLY;
    assert_non_null(overflow_receipts_of_target());
    planted = RECEIPT_UNCONFIRMED;
    assert_non_null(drop_tombstone_of_target());
}

struct slow_reader {
    struct sim_tap tap;
    const struct sim_client *client;
};

static enum sim_fate hold_reads_of_target(struct sim_tap *tap, const struct sim_client *from,
                                          unsigned node, const struct message *m, bool is_answer)
{
    bool is_slow = from == container_of(tap, struct slow_reader, tap)->client;

    (void)node;
    return is_slow && !is_answer && span_eq(m->key, span_str(names[1])) ? SIM_HOLD : SIM_DELIVER;
}

/* The reader meets a committed intent, but reaches the target only after its receipt is gone. */
static void a_reader_that_finds_no_receipt_reads_the_source_again(void **state)
{
    struct read_args args = {.key = span_str(names[0])};
    struct slow_reader reader = {.tap.route = hold_reads_of_target};
    struct look look = {0};
    struct run run;

    (void)state;
    planted = READS_CLEAR_NOTHING;
    rename_and_die(&run);
    reader.client = sim_client_start(run.sim, 20000);
    run.sim->tap = &reader.tap;
    assert_non_null(client_read(reader.client->client, &args, on_looked, &look));
    sim_run(run.sim, 10000);
    assert_true(reader.client->n_held > 0);
    push_out_receipt(&run);
    assert_false(look.done);
    run.sim->tap = NULL;
    for (unsigned node = 0; node < run.sim->opts.n_nodes; node++)
        sim_client_release(reader.client, node, SIM_DELIVER);
    while (!look.done)
        sim_step(run.sim);
    assert_int_equal(look.file, 0);
    run_end(&run);
    assert_null(run.violation);
}

/* Each rename claims the other's target. A writer that waits for a receipt does so for 0.5 s. */
static void of_two_crossing_renames_one_aborts_the_other_at_once(void **state)
{
    struct run run;

    (void)state;
    planted = HONEST;
    run_init(&run, 1, 5000);
    run.sim->net.delay_us = 20;
    perform(&run.actors[0], CREATE, 0, 0);
    perform(&run.actors[1], CREATE, 1, 0);
    run.actors[0].n_left = run.actors[1].n_left = 1;
    run.n_busy = 2;
    begin_action(&run.actors[0], RENAME_OVER, 0, 1);
    begin_action(&run.actors[1], RENAME_OVER, 1, 0);
    await_actors(&run);
    assert_int_equal(run.n_renamed, 2);
    assert_in_range(run.sim->now_us - run.actors[0].began_us, 0, 250000);
    run_end(&run);
    assert_null(run.violation);
}

/* With a fixed delay, elapsed time counts round trips. */
static void a_rename_takes_three_rounds_and_delays_no_successor(void **state)
{
    const uint64_t round_us = 40;
    struct run run;
    struct actor *a = &run.actors[0];

    (void)state;
    planted = HONEST;
    run_init(&run, 1, 5000);
    run.sim->net.delay_us = round_us / 2;
    perform(a, CREATE, 0, 0);
    for (unsigned i = 0; i < 2 * RECEIPTS_MAX; i++) {
        perform(a, RENAME, i % 2, 1 - i % 2);
        assert_int_equal((run.sim->now_us - a->began_us) / round_us, 3);
    }
    perform(a, CREATE, 1, 0);
    assert_int_equal((run.sim->now_us - a->began_us) / round_us, 2);
    run_end(&run);
    assert_null(run.violation);
}

static void a_frozen_replica_delays_each_prepare_by_one_hedge_at_most(void **state)
{
    (void)state;
    planted = HONEST;
    for (unsigned node = 0; node < 3; node++) {
        struct run run;
        struct actor *a = &run.actors[0];

        run_init(&run, 1, 5000);
        perform(a, CREATE, 0, 0);
        sim_node_freeze(&run.sim->nodes[node], run.sim->now_us + 1000000);
        perform(a, RENAME, 0, 1);
        assert_int_equal(run.n_renamed, 1);
        assert_in_range((run.sim->now_us - a->began_us) / HEALTH_HEDGE_MAX_US, 0, 2);
        run_end(&run);
        assert_null(run.violation);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_rename_takes_three_rounds_and_delays_no_successor),
        cmocka_unit_test(a_frozen_replica_delays_each_prepare_by_one_hedge_at_most),
        cmocka_unit_test(an_intent_does_not_outlive_its_receipt),
        cmocka_unit_test(a_reader_that_finds_no_receipt_reads_the_source_again),
        cmocka_unit_test(of_two_crossing_renames_one_aborts_the_other_at_once),
        cmocka_unit_test(crossing_renames_and_chains_all_complete),
        cmocka_unit_test(each_file_has_exactly_one_name_after_faults),
        cmocka_unit_test(each_file_has_exactly_one_name_after_changes),
        cmocka_unit_test(a_late_renamer_meets_the_abort_note),
    };

    if (argc > 1)
        cmocka_set_test_filter(argv[1]);
    return cmocka_run_group_tests_name("rename", tests, NULL, NULL);
}
